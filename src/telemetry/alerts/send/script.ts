import { basename } from 'node:path'
import { runScript } from '../../../platform/os/index.ts'
import type { AlertSender } from './alert-sender.ts'

/** Passes each message to a user's program. */
export function createScript({ path }: { path: string }): AlertSender {
  return {
    name: `script ${basename(path)}`,
    send: async (message, signal) => void (await runScript(path, message, { signal })),
  }
}
