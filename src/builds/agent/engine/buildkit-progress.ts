import { DecodedMessage } from './protobuf.ts'

/** The fields of `StatusResponse`, `Vertex` and `VertexLog` in BuildKit's control.proto. */
const STATUS = { steps: 1, logs: 3 }
const STEP = { id: 1, name: 3, isCached: 4, started: 5, completed: 6 }
const LOG = { step: 1, data: 4 }
const PARTIAL_BYTES_MAX = 64 * 1_024

/**
 * Returns a function that turns BuildKit's progress into lines, each with the number of its step. Steps run in parallel, so only complete lines
 * are passed on, in which a secret can be masked.
 */
export function progressPrinter(onOutput: (text: string) => void): (message: Buffer) => void {
  const steps = new Map<string, { number: number; partial: Buffer }>()
  const cached = new Set<string>()
  const print = (id: string, data: Buffer | string): void => {
    const step = steps.get(id)
    if (!step) return
    const all = Buffer.concat([step.partial, Buffer.from(data)])
    const end = all.lastIndexOf('\n') + 1
    step.partial = all.subarray(end, end + PARTIAL_BYTES_MAX)
    if (end > 0) onOutput(all.toString('utf8', 0, end).replaceAll(/[^\n]*\n/g, `#${step.number} $&`))
  }
  return (message) => {
    const status = new DecodedMessage(message)
    const listed = (field: number): DecodedMessage[] => status.all(field).map((each) => new DecodedMessage(each))
    for (const each of listed(STATUS.steps)) {
      const id = each.text(STEP.id)
      const name = each.text(STEP.name)
      if (each.all(STEP.started).length === 0 || name.includes('internal] ')) continue
      if (!steps.has(id)) {
        steps.set(id, { number: steps.size + 1, partial: Buffer.alloc(0) })
        print(id, `${name.replaceAll(/\s+/g, ' ')}\n`)
      }
      if (each.number(STEP.isCached) && !cached.has(id) && cached.add(id)) print(id, 'CACHED\n')
    }
    for (const log of listed(STATUS.logs)) print(log.text(LOG.step), Buffer.concat(log.all(LOG.data)))
    for (const each of listed(STATUS.steps)) {
      const id = each.text(STEP.id)
      if (steps.get(id)?.partial.length && each.all(STEP.completed).length > 0) print(id, '\n')
    }
  }
}
