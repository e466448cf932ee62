import { join } from 'node:path'
import type { Component } from '../../base/component.ts'
import { type ControlStore, put } from '../../base/store/control-store.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import type { Caller } from '../../service/index.ts'
import { createTaskQueue, type TaskQueue } from '../../tasks/index.ts'
import type { TaskCalls } from '../../tasks/thread/index.ts'
import { storeThreads } from '../../telemetry/index.ts'
import { logStoreThreadUrl } from '../../platform/release-files.ts'

const KEY = 'tasks/key'
const KEY_BYTES = 32

/** Creates the task queue. Tasks are encrypted with a key stored in the vault. */
export function createTasks(
  { log, store, calls }: { log: Logger; store: ControlStore; calls: Caller },
  { identity, stateDirectory }: { identity: NodeIdentity; stateDirectory: string },
): TaskQueue & Component {
  let known: Promise<Uint8Array> | undefined
  const key = async (): Promise<Uint8Array> => {
    const stored = await store.get(KEY)
    if (stored) return stored.value
    const created = random.bytes(KEY_BYTES)
    await put(store, KEY, created)
    return created
  }
  const directory = join(stateDirectory, 'tasks')
  return createTaskQueue(
    {
      clock,
      random,
      log,
      files,
      calls,
      openStore: () => storeThreads(logStoreThreadUrl())<TaskCalls>('tasks', directory),
      key: () =>
        (known ??= key().catch((error: unknown) => {
          known = undefined
          throw error
        })),
    },
    { identity, directory },
  )
}
