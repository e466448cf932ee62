import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Migration } from '../migrations.ts'
import { rewriteJson } from '../rewrite-json.ts'

interface Wrapper {
  member?: object
  unlisted?: object
}

/** Releases up to 3.20 wrap members, their sessions and unlisted service accounts in a record without rights. 3.20 also reads plain ones. */
export function plainUsers({ store }: { store: ControlStore }): Migration {
  return {
    number: 6,
    title: 'Unwrap the records of users and sessions',
    isRepeated: true,
    async apply() {
      for (const prefix of ['auth/users/', 'auth/sessions/'])
        await rewriteJson<Wrapper>(store, prefix, (stored) => stored.unlisted ?? stored.member ?? stored)
    },
  }
}
