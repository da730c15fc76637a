/** A failed start with a log message of its own. All others are logged as `discovery failed`, as in etcd. */
export class StartError extends Error {
  override readonly name = "StartError";
  readonly logMessage: string;

  constructor(logMessage: string, message: string) {
    super(message);
    this.logMessage = logMessage;
  }
}
