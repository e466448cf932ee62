import type { Files, OpenFile } from '../../../../src/base/files.ts'
import type { LogEntry } from '../../../../src/base/logging/log.ts'

export function entry(message: string, more: Partial<LogEntry> = {}): LogEntry {
  return { timeMs: 1_770_000_000_000, level: 'INFO', logger: 'Test', message, fields: {}, ...more }
}

/** Extracts the messages from serialised lines. */
export function messagesOf(lines: readonly string[]): string[] {
  return lines.map((line) => (JSON.parse(line) as { message: string }).message)
}

export const ALL = { linesMax: 1_000_000, charactersMax: Infinity }

const NEVER = new Promise<never>(() => {})

/** The disk as seen by one process. After `kill`, pending operations never settle and new operations never run. */
export function filesOfProcess(files: Files): { files: Files; kill: () => void } {
  let isKilled = false
  const guarded = <T extends object>(target: T): T =>
    new Proxy(target, {
      get(object, name) {
        const value: unknown = Reflect.get(object, name)
        if (typeof value !== 'function') return value
        return async (...args: unknown[]) => {
          if (isKilled) return NEVER
          const result: unknown = await (value as (...args: unknown[]) => unknown).apply(object, args)
          if (isKilled) return NEVER
          return name === 'open' ? guarded(result as OpenFile) : result
        }
      },
    })
  return { files: guarded(files), kill: () => void (isKilled = true) }
}
