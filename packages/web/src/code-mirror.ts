// The text editor. The page loads this module only when a value is edited.
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { json, jsonParseLinter } from "@codemirror/lang-json";
import { yaml } from "@codemirror/lang-yaml";
import { bracketMatching, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { type Diagnostic, linter, lintGutter } from "@codemirror/lint";
import { Compartment, EditorState } from "@codemirror/state";
import { drawSelection, EditorView, highlightSpecialChars, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { parseAllDocuments } from "yaml";

export type Language = "JSON" | "YAML" | "Text";

export interface EditorOptions {
  readonly text: string;
  readonly language: Language;
  readonly onChange: (text: string) => void;
  /** Ctrl-S. */
  readonly onSave: () => void;
}

export interface Editor {
  setLanguage(language: Language): void;
  /** Returns the first syntax error, with its line. */
  problem(): string | undefined;
  focus(): void;
  destroy(): void;
}

const LINT_DELAY_MS = 300;

function yamlErrors({ state: { doc } }: EditorView): Diagnostic[] {
  return parseAllDocuments(doc.toString(), { prettyErrors: false })
    .flatMap(({ errors }) => errors)
    .map(({ pos: [from, to], message }) => ({
      from: Math.min(from, doc.length),
      to: Math.min(to, doc.length),
      severity: "error",
      message,
    }));
}

const LANGUAGES = {
  JSON: { syntax: json(), errors: jsonParseLinter() },
  YAML: { syntax: yaml(), errors: yamlErrors },
  Text: { syntax: [], errors: (): Diagnostic[] => [] },
};

const colours = HighlightStyle.define([
  { tag: [tags.propertyName, tags.definition(tags.propertyName)], color: "var(--accent)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: [tags.number, tags.bool, tags.null, tags.labelName], color: "var(--warn)" },
  { tag: tags.comment, color: "var(--faint)" },
]);

const theme = EditorView.theme({
  "&": { border: "1px solid var(--line)", borderRadius: "6px", maxHeight: "55dvh", font: "12.5px var(--mono)" },
  "&.cm-focused": { outline: "2px solid var(--accent)" },
  ".cm-scroller": { fontFamily: "inherit", lineHeight: "1.5" },
  ".cm-content, .cm-gutter": { minHeight: "120px" },
  ".cm-gutters": { background: "var(--panel)", color: "var(--faint)", border: "0", borderRadius: "6px 0 0 6px" },
  ".cm-cursor": { borderColor: "var(--text)" },
  ".cm-specialChar": { color: "var(--bad)" },
  ".cm-selectionBackground": { background: "var(--chosen) !important" },
  ".cm-tooltip": { background: "var(--panel)", borderColor: "var(--line)" },
});

export function openEditor(host: HTMLElement, options: EditorOptions): Editor {
  let { language } = options;
  const chosen = new Compartment();
  const support = () => [LANGUAGES[language].syntax, linter(LANGUAGES[language].errors, { delay: LINT_DELAY_MS })];
  const save = (): boolean => {
    options.onSave();
    return true;
  };
  const view = new EditorView({
    // In a shadow tree, CodeMirror's styles need no <style> element, which the page's security policy forbids.
    parent: host.shadowRoot ?? host.attachShadow({ mode: "open" }),
    doc: options.text,
    extensions: [
      // A carriage return stays a character of its line, and so is saved as it was read.
      EditorState.lineSeparator.of("\n"),
      EditorView.clipboardInputFilter.of((text) =>
        options.text.includes("\r") ? text : text.replaceAll("\r\n", "\n"),
      ),
      EditorView.contentAttributes.of({ "aria-label": "Value", tabindex: "0" }),
      EditorView.updateListener.of(({ docChanged, state }) => docChanged && options.onChange(state.sliceDoc())),
      EditorView.lineWrapping,
      keymap.of([{ key: "Mod-s", run: save }, ...defaultKeymap, ...historyKeymap]),
      [lineNumbers(), lintGutter(), highlightSpecialChars(), drawSelection(), history(), bracketMatching()],
      [syntaxHighlighting(colours), theme, chosen.of(support())],
    ],
  });
  return {
    setLanguage(next) {
      language = next;
      view.dispatch({ effects: chosen.reconfigure(support()) });
    },
    problem() {
      const [error] = LANGUAGES[language].errors(view);
      return (
        error && `This is not valid ${language}. Line ${view.state.doc.lineAt(error.from).number}: ${error.message}`
      );
    },
    focus: () => view.focus(),
    destroy: () => view.destroy(),
  };
}
