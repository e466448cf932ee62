import type { ChildProcess } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'

/** Resolves with the next child that this process starts, so that a test can make its pipes fail. */
export function nextChild(): Promise<ChildProcess> {
  return new Promise((resolve) => {
    const onChild = (message: unknown): void => {
      unsubscribe('child_process', onChild)
      resolve((message as { process: ChildProcess }).process)
    }
    subscribe('child_process', onChild)
  })
}
