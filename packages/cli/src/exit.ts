/** Exit codes shared by the tools. */
export const SUCCESS = 0;
export const ERROR = 1;
export const BAD_FEATURE = 4;
export const BAD_ARGS = 128;

interface ExitOptions extends ErrorOptions {
  readonly isReported?: boolean;
  readonly advice?: string | undefined;
  readonly command?: string | undefined;
}

/** Ends a command: prints `Error: MESSAGE` to standard error and exits with this code. */
export class ExitError extends Error {
  override readonly name = "ExitError";
  readonly exitCode: number;
  /** The error has already been printed: only set the exit code. */
  readonly isReported: boolean;
  /** What to type next. A script that would run with etcd's tool gets that tool's text alone. */
  readonly advice: string | undefined;
  /** The command with which the message ends. A terminal does not wrap it. */
  readonly command: string | undefined;

  constructor(exitCode: number, message: string, options: ExitOptions = {}) {
    super(message, options);
    this.exitCode = exitCode;
    this.isReported = options.isReported ?? false;
    this.advice = options.advice;
    this.command = options.command;
  }
}

export const badArgs = (message: string, advice?: string): ExitError => new ExitError(BAD_ARGS, message, { advice });

/** The command line is well formed, but a file or a variable that it relies on is not. */
export class SettingError extends ExitError {
  constructor(message: string) {
    super(BAD_ARGS, message);
  }
}

/** Returns whether a command's usage line may help with the error. */
export const isAboutUsage = (error: unknown): boolean =>
  error instanceof ExitError && error.exitCode === BAD_ARGS && !(error instanceof SettingError);

/** Creates an error for a failure that the command has already printed. @param message used in JSON errors */
export const exitSilently = (exitCode: number, message = "failed"): ExitError =>
  new ExitError(exitCode, message, { isReported: true });
