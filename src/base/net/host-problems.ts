/** Reasons why a host does not respond, as shown by the CLI and the dashboard. */
const HOST_PROBLEMS = {
  gateway: 'no gateway',
  instance: 'no instance',
  requests: 'requests fail',
  certificate: 'no certificate',
  crash: 'gateway crashed',
} as const

/** The API reports a slow host as one whose requests fail, with the cause `slow`. */
export function hostProblemText({
  what,
  cause,
}: {
  what: keyof typeof HOST_PROBLEMS
  cause?: string | undefined
}): string {
  return cause === 'slow' ? 'slow' : HOST_PROBLEMS[what]
}
