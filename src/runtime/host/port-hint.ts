import type { Manifest } from '../../service/definition/manifest.ts'

/** Matches the "port in use" errors of Node.js, C, Go, Java and Python. The port number often follows. */
const TAKEN = /EADDRINUSE|address already in use|port\b.{0,20}\b(?:in use|taken|allocated)/i
const PORT = /(?::|\bport[ =:]+)(\d{2,5})\b/i
/** Matches times of day and source locations, which look like ports. */
const OTHER_NUMBERS = /\d+:\d+:\d+|\.[a-z]+:\d+(?::\d+)?/gi

/**
 * Whether an exit reason says that another process has taken a port that the node chose.
 * @param ports the run's actual ports
 * @param isEarly whether the program was still starting. Only then does an error that names no port count
 */
export function hasLostChosenPort(
  reason: string,
  { ports: declared = {} }: Manifest,
  ports: Readonly<Record<string, number>>,
  isEarly: boolean,
): boolean {
  const chosen = Object.entries(ports).flatMap(([name, port]) => (declared[name] === 0 ? port : []))
  if (chosen.length === 0 || !TAKEN.test(reason)) return false
  if (chosen.some((port) => new RegExp(`\\b${port}\\b`).test(reason))) return true
  return isEarly && !PORT.test(reason.replace(OTHER_NUMBERS, ''))
}

/**
 * Appends advice to a "port in use" exit reason. If the manifest does not declare the port, the old instance or another service is probably
 * using that port.
 */
export function withPortHint(reason: string, { ports = {}, container }: Manifest): string {
  if (!TAKEN.test(reason) || container?.compose) return reason
  const [, port] = PORT.exec(reason.replace(OTHER_NUMBERS, '')) ?? []
  const fixed = Object.values(ports).filter((named) => named !== 0)
  if (port === undefined && fixed.length > 0) {
    return `${reason} (another process on this machine is using port ${fixed.join(' or ')}; find that process with "ss -ltnp")`
  }
  if (fixed.includes(Number(port))) return reason
  return `${reason} (the port is not declared; add "ports": { "web": ${port ?? 'NUMBER'} } so that the old instance stops first and no other service gets the port)`
}
