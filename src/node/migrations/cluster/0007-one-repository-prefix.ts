import type { ControlStore, StoreWrite } from '../../../base/store/control-store.ts'
import type { Migration } from '../migrations.ts'

/** Releases up to 3.20 store some repositories under other prefixes. 3.20 reads all three, and prefers the usual one. */
export function oneRepositoryPrefix({ store }: { store: ControlStore }): Migration {
  return {
    number: 7,
    title: 'Store all connected repositories under one prefix',
    isRepeated: true,
    async apply() {
      for (const prefix of ['deploy/external-repository/', 'deploy/checked-repository/'])
        for (const { key, value } of await store.range(prefix)) {
          const usual = `deploy/repository/${key.slice(prefix.length)}`
          const puts: StoreWrite[] = (await store.get(usual)) ? [] : [{ type: 'put', key: usual, value }]
          await store.transact({ operations: [...puts, { type: 'delete', key }] })
        }
    },
  }
}
