/** What a process logs about an error that nothing has caught. */
export const CRASH_MESSAGES = {
  nodeException: 'Uncaught exception; stopping node',
  serviceException: 'Uncaught exception; service is exiting',
  gatewayError: 'Uncaught error in gateway; continuing',
  rejection: 'Unhandled promise rejection',
} as const

const ALL: ReadonlySet<string> = new Set(Object.values(CRASH_MESSAGES))

export function isCrashMessage(message: string): boolean {
  return ALL.has(message)
}
