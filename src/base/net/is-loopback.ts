const LOOPBACK = /^(?:localhost|::1|\[::1\]|127(?:\.(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)){3})$/i

/** Whether a hostname or IP address, without a port, is a loopback address. */
export function isLoopback(hostname: string): boolean {
  return LOOPBACK.test(hostname)
}
