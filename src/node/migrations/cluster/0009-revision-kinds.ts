import { type ControlStore, getJson, jsonValue, parseJsonValue, put } from '../../../base/store/control-store.ts'
import type { Revision } from '../../../deploy/coordinator/projects/project-store.ts'
import { type DataHistory, type ReleaseCommandEvent, releaseCommandEventOf } from '../../../deploy/plan/data-history.ts'
import type { Migration } from '../migrations.ts'
import { rewriteJson } from '../rewrite-json.ts'

const REVISIONS = 'deploy/revision/'

type EarlierRevision = Omit<Revision, 'kind'> & Partial<Pick<Revision, 'kind'>>

/** Before 3.16, a revision had no kind, and only revisions showed which release commands had run. */
export function revisionKinds({ store }: { store: ControlStore }): Migration {
  return {
    number: 9,
    title: 'Record the kinds and release commands of revisions',
    async apply() {
      const projectOf = ({ key }: { key: string }): string => key.slice(REVISIONS.length, key.lastIndexOf('/'))
      for (const [project, entries] of Map.groupBy(await store.range(REVISIONS), projectOf)) {
        const key = `deploy/data-history/project/${project}`
        const history = (await getJson<DataHistory>(store, key)) ?? []
        const missing = entries
          .flatMap(({ value }) => releaseCommandsOf(parseJsonValue(value) as EarlierRevision))
          .filter(({ atMs }) => atMs > (history.at(-1)?.atMs ?? -Infinity))
        if (missing.length > 0) await put(store, key, jsonValue([...history, ...missing]))
      }

      // This comes last, because the missing kind identifies the revisions above.
      await rewriteJson<EarlierRevision>(store, REVISIONS, (revision) => ({ kind: kindOf(revision), ...revision }))
    },
  }
}

function releaseCommandsOf(revision: EarlierRevision): ReleaseCommandEvent[] {
  const { kind, number, state, releasedAtMs: atMs, deployments, changedServices } = revision
  if (kind !== undefined || atMs === undefined) return []

  const released = deployments.filter(({ release, service }) => release && changedServices.includes(service))
  // Its operation is unknown, and no operation has a negative ID.
  const events = released.map((deployment) => releaseCommandEventOf(deployment, deployments, -number))
  return events.map((event) => ({ ...event, atMs, hasSucceeded: state === 'succeeded' }))
}

function kindOf({ variables, rollbackTo }: EarlierRevision): Revision['kind'] {
  if (variables) return 'variables'
  return rollbackTo === undefined ? 'deploy' : 'rollback'
}
