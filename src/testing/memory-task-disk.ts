import { SqliteStore, type TaskDisk } from '../tasks/index.ts'
import { TaskTable } from '../tasks/thread/index.ts'

/** Returns a node's task store in memory and in this thread, so that a simulated clock can wait for it. It keeps its tasks when it is closed. */
export function memoryTaskDisk(nodeId: string): TaskDisk {
  const request = { path: ':memory:', key: new Uint8Array(32) }
  let table: Record<string, (request: unknown) => unknown> | undefined

  const thread = {
    async ask(type: string, given: unknown): Promise<never> {
      table ??= withoutWarnings(() => new TaskTable(request)) as never
      return table[type]?.(given) as never
    },
    end: async (): Promise<void> => {},
  }
  return { exists: async () => table !== undefined, open: () => SqliteStore.open(thread, nodeId, request) }
}

/** Node.js 24 warns that SQLite is experimental, which is nothing that the author of a test could act on. */
function withoutWarnings<Result>(load: () => Result): Result {
  // oxlint-disable-next-line typescript/unbound-method -- it is only put back
  const { emitWarning } = process
  process.emitWarning = () => {}
  try {
    return load()
  } finally {
    process.emitWarning = emitWarning
  }
}
