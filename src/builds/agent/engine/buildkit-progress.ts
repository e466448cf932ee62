import { decodeMessage } from './buildkit-messages.ts'

const PARTIAL_BYTES_MAX = 64 * 1_024

/**
 * Returns a function that turns BuildKit's progress into lines, each with the number of its step. Steps run in parallel, so only complete lines
 * are passed on, in which a secret can be masked.
 */
export function progressPrinter(onOutput: (text: string) => void): (message: Buffer) => void {
  const steps = new Map<string, { number: number; partial: Buffer }>()
  const cached = new Set<string>()
  const print = (id: string, data: Uint8Array | string): void => {
    const step = steps.get(id)
    if (!step) return
    const all = Buffer.concat([step.partial, Buffer.from(data)])
    const end = all.lastIndexOf('\n') + 1
    step.partial = all.subarray(end, end + PARTIAL_BYTES_MAX)
    if (end > 0) onOutput(all.toString('utf8', 0, end).replaceAll(/[^\n]*\n/g, `#${step.number} $&`))
  }
  return (message) => {
    const { vertexes, logs } = decodeMessage('StatusResponse', message)
    for (const { digest: id, name, started, cached: isCached } of vertexes) {
      if (!started || name.includes('internal] ')) continue
      if (!steps.has(id)) {
        steps.set(id, { number: steps.size + 1, partial: Buffer.alloc(0) })
        print(id, `${name.replaceAll(/\s+/g, ' ')}\n`)
      }
      if (isCached && !cached.has(id) && cached.add(id)) print(id, 'CACHED\n')
    }
    for (const { vertex, msg } of logs) print(vertex, msg)
    for (const { digest: id, completed } of vertexes) if (completed && steps.get(id)?.partial.length) print(id, '\n')
  }
}
