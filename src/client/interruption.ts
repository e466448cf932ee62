import type { CliContext } from './context.ts'

type Cli = Pick<CliContext, 'interruption'>

/** Runs work that gets a signal when the user interrupts the command. */
export async function withInterruption<Result>(
  cli: Cli,
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const interruption = cli.interruption()
  try {
    return await work(interruption.signal)
  } finally {
    interruption.dispose()
  }
}

/** Like {@link withInterruption}. @returns undefined if the work rejects after an interruption */
export function unlessInterrupted<Result>(
  cli: Cli,
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result | undefined> {
  return withInterruption(cli, (signal) =>
    work(signal).catch((error: unknown) => {
      if (!signal.aborted) throw error
      return undefined
    }),
  )
}
