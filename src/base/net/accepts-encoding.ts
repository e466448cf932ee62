/**
 * Whether an Accept-Encoding header (RFC 9110 section 12.5.3) lists the encoding with a non-zero weight. Handles the header forms that
 * browsers send.
 */
export function acceptsEncoding(accepted: string, encoding: string): boolean {
  return accepted.split(',').some((entry) => {
    const [name = '', ...parameters] = entry.split(';').map((part) => part.trim().toLowerCase())
    return name === encoding && !parameters.some((parameter) => /^q=0(?:\.0*)?$/.test(parameter))
  })
}
