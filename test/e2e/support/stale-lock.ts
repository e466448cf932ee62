import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { constants, mkdtempSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { RESTIC } from '../../../scripts/parts.ts'
import { eventually } from './node-process.ts'

/** Kills restic while it holds a repository's exclusive lock, which it takes before it reads a new password. */
export async function leaveStaleLock(key: { repository: string; password: string }, scratch: string): Promise<void> {
  const pipe = join(mkdtempSync(join(scratch, 'lock-')), 'password')
  execFileSync('mkfifo', [pipe])
  const env = {
    PATH: `${RESTIC.oldest}:${process.env['PATH']}`,
    RESTIC_REPOSITORY: key.repository,
    RESTIC_PASSWORD: key.password,
  }
  const start = () =>
    spawn('restic', ['--no-cache', 'key', 'passwd', '--new-password-file', pipe], { env, stdio: 'ignore' })
  let restic = start()
  const writer = await eventually(() => {
    // Another process had a lock.
    if (restic.exitCode !== null) restic = start()
    return open(pipe, constants.O_WRONLY | constants.O_NONBLOCK).catch(() => undefined)
  }, Boolean)
  restic.kill('SIGKILL')
  await once(restic, 'exit')
  await writer?.close()
}
