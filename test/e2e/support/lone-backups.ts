/* A node's part in the backups of one bucket, with the real Garage and restic but without a cluster. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { GARAGE, RESTIC } from '../../../scripts/parts.ts'
import { BucketBackups } from '../../../src/backups/agent/bucket-backups.ts'
import { loadObjects } from '../../../src/backups/agent/object-backups.ts'
import { Repository } from '../../../src/backups/agent/repository.ts'
import type { ServiceBackup } from '../../../src/backups/contract/service-backups.ts'
import { nextParent } from '../../../src/backups/plan/object-chains.ts'
import { writeMarkOf } from '../../../src/buckets/agent/objects/write-mark.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { GarageHost, specOf } from './lone-garage.ts'
import { type Cleanup, makeHome } from './node-process.ts'

const LIVE = specOf('live')
const { signal } = new AbortController()

/** Starts the bucket `live`, and creates its repository. */
export async function startLoneBackups(cleanup: Cleanup, { program = GARAGE, clock = systemClock } = {}) {
  const root = makeHome(cleanup).directory
  const host = new GarageHost(cleanup, root, program)
  await host.serve(LIVE)

  const env = { PATH: RESTIC.oldest, RESTIC_REPOSITORY: join(root, 'repository'), RESTIC_PASSWORD: 'secret' }
  const repository = new Repository(systemClock, env.RESTIC_REPOSITORY, env, signal)
  await repository.list('create')

  const data = {
    measure: async () => ({ sizeBytes: 0, freeBytes: Infinity, hasData: false }),
    discardFile: async (name: string, path: string) => rmSync(join(root, name, path)),
  }
  const completedMs = new Map<string, number>()
  const uploadTimes = { noteCompleted: (key: string): void => void completedMs.set(key, clock.wallMs()) }
  const completedMsOf = (_: string, key: string): number | undefined => completedMs.get(key)
  const needs = { clock, host, data, completedMsOf, stateDirectory: root, usersOf: () => ['live'] }
  const buckets = new BucketBackups(needs)
  cleanup.after(() => buckets.indexes.stop())
  /** Newest first. */
  const backups: ServiceBackup[] = []

  return {
    root,
    host,
    needs,
    uploadTimes,
    repository,
    backups,
    writeMark: () => writeMarkOf(needs, LIVE, signal),
    backUp: async (kind: 'full' | 'interim') => {
      const interim = kind === 'interim' ? { parent: nextParent(backups) } : undefined
      const task = { directory: 'live', time: new Date().toISOString(), interim }
      const result = await buckets.store(repository, LIVE, task, { bytes: 0 })
      backups.unshift(result.backup)
      return result
    },
    /** Starts another bucket with the result, in place of any earlier one. @returns the notes for the user */
    restore: async (name: string, from: readonly ServiceBackup[], until?: string): Promise<string[]> => {
      await host.remove(name)
      rmSync(join(root, name), { recursive: true, force: true })

      const archives = from.map((backup) => ({ isWhole: !backup.parent, read: () => repository.read(backup) }))
      const { notes } = await loadObjects(needs, { spec: LIVE, archives, until, signal }, name)
      await host.serve(specOf(name))
      return notes
    },
  }
}
