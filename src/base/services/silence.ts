/** What a gateway knows about an instance that has received requests, and has not sent it a byte since. */
export interface SilenceReport {
  silentMs: number
  /** The longest time that one of its hosts allows for a response. */
  timeoutMs: number
  /** Whether another instance of the service has gone on responding. */
  doOthersRespond: boolean
}
