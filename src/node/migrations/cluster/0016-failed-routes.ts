import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Migration } from '../migrations.ts'
import { rewriteJson } from '../rewrite-json.ts'

/** Before 3.20, only the title of a failed trial named its route, as in `POST /checkout is failing on shop.example`. */
interface StoredRevision {
  trialFailure?: { title: string; host?: string; route?: string }
}

export function failedRoutes(store: ControlStore): Migration {
  return {
    number: 16,
    title: 'Store the route of each failed trial',
    apply: () =>
      rewriteJson<StoredRevision>(store, 'deploy/revision/', (revision) => {
        const failure = revision.trialFailure
        if (failure?.host === undefined) return revision
        return { ...revision, trialFailure: { route: /^(.+?) is /.exec(failure.title)?.[1], ...failure } }
      }),
  }
}
