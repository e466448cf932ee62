import type { Membership } from '../../../base/cluster/member.ts'
import { type ControlStore, jsonValue, parseJsonValue, put } from '../../../base/store/control-store.ts'
import { isProductionName } from '../../../base/services/environments.ts'
import {
  REPOSITORIES_PREFIX,
  type RepositoryRecord,
} from '../../../pushes/coordinator/repositories/repository-record.ts'
import type { Migration } from '../migrations.ts'

export interface PushesWithoutSandboxNeeds {
  store: ControlStore
  membership: Pick<Membership, 'members'>
}

/** Before 4.0, a leader without a sandbox deployed pushes after a warning. The pushes of productions keep working there, until an admin decides. */
export function pushesWithoutSandbox({ store, membership }: PushesWithoutSandboxNeeds): Migration {
  return {
    number: 3,
    title: 'Accept the pushes of productions if a node has no sandbox',
    async apply() {
      if (!membership.members().some(({ record }) => record.lacksSandbox)) return

      for (const { key, value } of await store.range(REPOSITORIES_PREFIX)) {
        const record = parseJsonValue(value) as RepositoryRecord
        const accepted: RepositoryRecord = { ...record, withoutSandbox: true, isSandboxUnconfirmed: true }
        if (isProductionName(record.environment ?? 'production')) await put(store, key, jsonValue(accepted))
      }
    },
  }
}
