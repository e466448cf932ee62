import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { P2P } from './node-process.ts'
import type { Laptop } from './ssh-servers.ts'

/** Where a run is interrupted: at the nth line of progress that matches. */
interface Interruption {
  how: 'kill' | 'cut'
  at: RegExp
  nth: number
}

/** Runs setup until the interruption, which kills it with its `ssh` processes, or cuts all its connections. */
export async function interrupt(
  { cwd, prefix, env }: Laptop,
  args: readonly string[],
  { how, at, nth }: Interruption,
): Promise<void> {
  const [command = '', ...words] = [...prefix, process.execPath, P2P, ...args]
  const child = spawn(command, words, {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'ignore', 'pipe'],
    detached: true,
  })
  const cut = (): void => {
    for (const socket of globSync(join(cwd, 'p2p-*/[0-9]')))
      spawnSync('ssh', ['-F', 'none', '-S', socket, '-O', 'exit', 'server'])
  }
  let count = 0
  let said = ''
  createInterface({ input: child.stderr }).on('line', (line) => {
    said += `${line}\n`
    if (!at.test(line) || ++count !== nth) return
    if (how === 'kill') process.kill(-(child.pid as number), 'SIGKILL')
    cut()
  })
  const [code] = await once(child, 'close')
  assert.ok(code === 0 || count >= nth, `it failed without an interruption:\n${said}`)
}
