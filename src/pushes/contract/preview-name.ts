/** Leaves room for the project and a service's key in a service name of 63 characters. */
export const PREVIEW_NAME_LENGTH_MAX = 24

export const PREVIEW_NAME_RULE = `must be at most ${PREVIEW_NAME_LENGTH_MAX} lower-case letters and digits, with single "-" between them`

/** Whether a name is safe in a hostname and in a service name. */
export function isPreviewName(name: string): boolean {
  return name.length <= PREVIEW_NAME_LENGTH_MAX && /^[a-z0-9]+(-[a-z0-9]+)*$/.test(name)
}
