/** Reasons why a host does not respond, as shown by the CLI and the dashboard. */
export const HOST_PROBLEMS = {
  gateway: 'no gateway',
  instance: 'no instance',
  requests: 'requests fail',
  certificate: 'no certificate',
  crash: 'gateway crashed',
} as const
