// Shell completion. The scripts contain no command names: each runs `PROGRAM __complete WORDS...`, where the last word
// is the one being typed. The output has one line `WORD<tab>DESCRIPTION` per candidate and a last line that tells the
// shell how to continue: `:done`, `:nospace` (the word may continue) or `:files` (complete file names).
import { type AnyCommand, Command, FlagError } from "./command.ts";
import { type Flag, flag } from "./flag.ts";
import type { Flags } from "./flags.ts";
import { quote } from "@etcd-ts/formats/go/quote";
import type { Io } from "./io.ts";
import { terminalText } from "./terminal-text.ts";

export interface Candidates {
  readonly words: readonly (readonly [word: string, description: string])[];
  readonly next?: "done" | "nospace" | "files";
}

export const isCompletionRequest = ([first]: readonly string[]): boolean =>
  first === "__complete" || first === "__completeNoDesc";

/** The kind of word being typed. Includes the candidates if they can be taken from the command tree. */
export type Completing =
  | { readonly kind: "names"; readonly candidates: Candidates }
  | { readonly kind: "flagValue"; readonly flag: Flag; readonly written: string }
  | { readonly kind: "argument"; readonly command: AnyCommand; readonly argumentKind: string };

/**
 * Completes commands, flags and fixed values from the command tree; leaves other values and arguments to the caller.
 */
export function completing(program: AnyCommand, before: readonly string[], typed: string): Completing {
  const names = (words: Candidates["words"]): Completing => ({ kind: "names", candidates: { words } });
  const files: Completing = { kind: "names", candidates: { words: [], next: "files" } };
  const { command, rest } = resolveSafely(program, before);
  const known = [...command.options, ...command.inheritedFlags];
  const equals = /^(--[^=]+)=/.exec(typed);
  const name = equals?.[1] ?? before.at(-1);
  const found = known.find(({ long, short }) => name !== undefined && (long === name || short === name));
  if (found && (equals || found.type !== "bool")) {
    const written = equals?.[0] ?? "";
    if (found.isPath) return files;
    if (found.values.length > 0) return names(found.values.map((value) => [`${written}${value}`, ""]));
    return { kind: "flagValue", flag: found, written };
  }
  if (typed.startsWith("-")) return names(known.map(({ long, description }) => [long as string, description]));
  if (command.commands.length > 0) {
    const listed = command.commands.filter(({ deprecation }) => deprecation === undefined);
    return names(listed.map((each) => [each.name(), each.summary()]));
  }
  let args: readonly string[];
  try {
    args = command.readFlags(rest);
  } catch {
    return names([]);
  }
  const argumentKind = command.argumentKinds[args.length];
  if (argumentKind === "file") return files;
  return argumentKind === undefined ? names([]) : { kind: "argument", command, argumentKind };
}

function resolveSafely(program: AnyCommand, before: readonly string[]): ReturnType<AnyCommand["resolve"]> {
  try {
    return program.resolve(before);
  } catch {
    return { command: program, rest: before };
  }
}

/** Writes the candidates that match the typed word, in the format that the scripts read. */
export function writeCandidates(io: Pick<Io, "argv" | "out">, { words, next = "done" }: Candidates): void {
  const typed = io.argv.at(-1) ?? "";
  const hasDescriptions = io.argv[0] === "__complete";
  for (const [word, description] of words) {
    // Control characters would break the line format and could control the terminal.
    if (!word.startsWith(typed) || terminalText(word) !== word) continue;
    io.out.write(hasDescriptions && description !== "" ? `${word}\t${terminalText(description)}\n` : `${word}\n`);
  }
  io.out.write(`:${next}\n`);
}

/** The bash 3.2 of macOS has no `compopt`, and would say so at each Tab. */
const IF_PRESENT = process.platform === "darwin" ? " 2>/dev/null" : "";

type Shell = "bash" | "fish" | "powershell" | "zsh";

const usage: Readonly<Record<Shell, (program: string) => string>> = {
  bash: (program) => `source <(${program} completion bash)`,
  fish: (program) => `${program} completion fish | source`,
  powershell: (program) => `${program} completion powershell | Out-String | Invoke-Expression`,
  zsh: (program) => `${program} completion zsh > "\${fpath[1]}/_${program}"`,
};

export function completionCommand<Context extends { readonly flags: Flags; readonly io: Pick<Io, "out"> }>(
  program: string,
): Command<Context> {
  const scriptFor = (shell: Shell): Command<Context> => {
    const command = new Command<Context>(shell);
    return command
      .summary(`Print the completion script for ${shell}`)
      .examples(usage[shell](program))
      .flags(flag.bool("no-descriptions", "complete names without descriptions"))
      .run(({ flags, io }, [extra]) => {
        if (extra !== undefined) {
          throw new FlagError(`unknown command ${quote(extra)} for ${quote(command.fullName)}`, command);
        }
        const request = flags.bool("no-descriptions") ? "__completeNoDesc" : "__complete";
        io.out.write(
          `# ${shell} completion for ${program}: ${usage[shell](program)}\n${scripts[shell](program, request)}`,
        );
      });
  };
  return new Command<Context>("completion")
    .summary("Print a completion script for a shell")
    .examples(usage.bash(program), usage.zsh(program))
    .subcommands(...(Object.keys(usage) as Shell[]).map(scriptFor));
}

const scripts: Readonly<Record<Shell, (program: string, request: string) => string>> = {
  bash: (program, request) => `_${program}() {
  local line word head next i last=-1 words=() lines=() run=()
  # Bash splits words at ':' and '=', and keeps their quotes; ${program} needs the words of the command.
  local rest=\${COMP_LINE:-\${COMP_WORDS[*]}}
  rest=\${rest:0:\${COMP_POINT:-\${#rest}}}
  for ((i = 0; i <= COMP_CWORD; i++)); do
    if [[ $i == 0 || $rest == [[:space:]]* ]]; then words[++last]=; fi
    rest=\${rest#"\${rest%%[![:space:]]*}"}
    if ((i < COMP_CWORD)); then word=\${COMP_WORDS[i]}; else word=$rest; fi
    words[last]+=$word
    rest=\${rest#"$word"}
  done
  # Bash replaces only $2: what follows a colon, an equals sign or an open quote.
  word=\${words[last]}
  word=\${word%"\${2-$word}"}
  words+=("$word")
  local variable='^([^$]*)[$][{]?([A-Za-z_][A-Za-z0-9_]*)[}]?([^$]*)$'
  for i in "\${!words[@]}"; do
    # The finished words get their home folder and one plain variable. Nothing is evaluated, so nothing is run.
    if ((i < last)) && [[ \${words[i]} != *[\\'\\\\]* ]]; then
      [[ \${words[i]} == '~/'* ]] && words[i]=$HOME\${words[i]:1}
      if [[ \${words[i]} =~ $variable ]]; then
        line=\${BASH_REMATCH[2]}
        words[i]=\${BASH_REMATCH[1]}\${!line-}\${BASH_REMATCH[3]}
      fi
    fi
    case \${words[i]} in
      \\'*) words[i]=\${words[i]//\\'/} ;;
      \\"* | *=\\"*\\") words[i]=\${words[i]//\\"/} ;;
      *=\\'*\\') words[i]=\${words[i]//\\'/} ;;
      *\\\\*) IFS= read line <<<"\${words[i]}"; words[i]=$line ;;
    esac
  done
  head=\${words[last + 1]}
  run=("\${words[0]}")
  # An alias may name the program and its flags.
  line=$(alias -- "\${words[0]}" 2>/dev/null) && line=\${line#*=\\'} && read -ra run <<<"\${line%\\'}"
  [[ \${run[0]} == '~/'* ]] && run[0]=$HOME\${run[0]:1}
  while IFS= read -r line; do lines+=("$line"); done < <("\${run[0]}" ${request} "\${run[@]:1}" "\${words[@]:1:last}" 2>/dev/null)
  COMPREPLY=()
  for ((i = 0; i < \${#lines[@]} - 1; i++)); do
    line=\${lines[i]%%$'\\t'*}
    line=\${line#"$head"}
    case $word in
      *\\') line=\${line//\\'/\\'\\\\\\'\\'} ;;
      *\\") [[ $line == *[\\"\\$\\\`\\\\!]* ]] && continue ;;
      *) [[ $line ]] && printf -v line %q "$line" ;;
    esac
    COMPREPLY+=("$line")
  done
  next=\${lines[i]#:}
  [[ $next == nospace ]] && compopt -o nospace${IF_PRESENT}
  [[ $next == files ]] && compopt -o default${IF_PRESENT}
  return 0
}
complete -F _${program} ${program}
`,
  zsh: (program, request) => `#compdef ${program}
_${program}() {
  local line next
  local -a lines plain described options
  lines=("\${(@f)$("\${words[1]}" ${request} "\${(@Q)words[2,CURRENT-1]}" "\${(Q)PREFIX}" 2>/dev/null)}")
  next=\${lines[-1]#:}
  for line in "\${(@)lines[1,-2]}"; do
    case $line in
      *$'\\t'*) described+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}") ;;
      ?*) plain+=("$line") ;;
    esac
  done
  [[ $next == files ]] && { compset -P 1 '--*='; _files; return }
  [[ $next == nospace ]] && options=(-S '')
  (( \${#described} )) && _describe -V '${program}' described "\${options[@]}"
  (( \${#plain} )) && compadd "\${options[@]}" -a plain
}
if [[ \${funcstack[1]} == _${program} ]]; then _${program} "$@"; else compdef _${program} ${program}; fi
`,
  fish: (program, request) => `function __${program}_complete
    set -l words (commandline -opc) (commandline -ct)
    set -l typed (string unescape -- $words[-1]); and set words[-1] "$typed"
    set -l lines ($words[1] ${request} $words[2..-1] 2>/dev/null)
    if test "$lines[-1]" = ":files"
        __fish_complete_path $words[-1]
    else
        set -e lines[-1]
        string join \\n -- $lines
    end
end
complete -c ${program} -e
complete -c ${program} -f -a '(__${program}_complete)'
`,
  // If there are no candidates, PowerShell completes file names by default.
  powershell: (program, request) => `Register-ArgumentCompleter -Native -CommandName ${program} -ScriptBlock {
  param($wordToComplete, $commandAst, $cursorPosition)
  $words = @($commandAst.CommandElements | Select-Object -Skip 1 | ForEach-Object { $_.ToString() })
  if ($wordToComplete -eq '') { $words += '' }
  & $commandAst.CommandElements[0].ToString() ${request} @words 2>$null | Where-Object { -not $_.StartsWith(':') } | ForEach-Object {
    $word, $description = $_ -split "\`t", 2
    if (-not $description) { $description = $word }
    $typed = if ($word -match '^[\\w./:=-]+$') { $word } else { "'" + $word.Replace("'", "''") + "'" }
    [System.Management.Automation.CompletionResult]::new($typed, $word, 'ParameterValue', $description)
  }
}
`,
};
