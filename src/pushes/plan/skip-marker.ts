const SKIP_MARKER = /\[(skip[ -](ci|cd|deploy)|(ci|cd|deploy)[ -]skip|no ci)\]/i

/** Whether a commit's message asks not to deploy it. */
export function hasSkipMarker(message: string): boolean {
  return SKIP_MARKER.test(message)
}
