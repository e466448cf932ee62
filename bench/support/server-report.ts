import { p2p } from '../../test/e2e/support/node-process.ts'
import type { Laptop } from '../../test/e2e/support/ssh-servers.ts'

/** @returns undefined if the command fails, as it may during an election */
export async function read<T>(laptop: Laptop, ...args: string[]): Promise<T | undefined> {
  const { code, stdout } = await p2p([...args, '-o', 'json'], laptop)
  return code === 0 ? (JSON.parse(stdout) as T) : undefined
}

export function secondsSince(startMs: number): number {
  return (performance.now() - startMs) / 1_000
}

export function report(what: string, value: number, target: number): void {
  log(`${what}: ${Number(value.toFixed(1))} (target: ${target}${value > target ? ', missed' : ''})`)
  if (value > target) process.exitCode = 1
}

export function log(line: string): void {
  console.log(`${secondsSince(0).toFixed(0).padStart(4)} s  ${line}`)
}
