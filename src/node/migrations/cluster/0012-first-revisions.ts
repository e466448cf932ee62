import { type ControlStore, getJson } from '../../../base/store/control-store.ts'
import type { Deployment } from '../../../deploy/contract/deployment.ts'
import type { DesiredState } from '../../../deploy/coordinator/desired-state.ts'
import { plansOf } from '../../../deploy/coordinator/projects/project-services.ts'
import type { ProjectStore, Revision, StoredDeploy } from '../../../deploy/coordinator/projects/project-store.ts'
import { deploymentOf } from '../../../deploy/plan/index.ts'
import type { Migration } from '../migrations.ts'

export interface FirstRevisionsNeeds {
  store: ControlStore
  state: DesiredState
  records: ProjectStore
}

interface EarlierDeploy extends StoredDeploy {
  last: StoredDeploy['last'] & { removedHosts?: readonly string[] }
}

/** Before 3.5, a project recorded only its last deploy. As revisions, that deploy and the state before it allow a rollback. */
export function firstRevisions(needs: FirstRevisionsNeeds): Migration {
  const { records } = needs
  return {
    number: 12,
    title: 'Turn the last deploy of each project into revisions',
    async apply() {
      for (const { name, deploy: stored, hosts } of records.all()) {
        if (!stored || stored.number <= (records.revisions(name)[0]?.number ?? 0)) continue

        const deploy = ended(stored)
        const removed = deploy.state === 'succeeded' ? (deploy.last.removedHosts ?? []) : []
        await records.update(name, () => ({ deploy, hosts: hosts.filter((host) => !removed.includes(host)) }))
        for (const revision of await revisionsOf(needs, name, deploy)) await records.saveRevision(name, revision)
      }
    },
  }
}

/** A rollout that has begun continues, but nothing would run the remaining steps. */
function ended(deploy: EarlierDeploy): EarlierDeploy {
  if (deploy.state !== 'running') return deploy

  const steps = deploy.steps.map(({ service, state, from, generation, reason }): StoredDeploy['steps'][number] => {
    const hasEnded = state !== 'waiting' && state !== 'running'
    return { service, state: hasEnded ? state : 'skipped', from, generation, reason }
  })
  return { ...deploy, state: 'failed', reason: 'An upgrade interrupted it. Deploy the project again', steps }
}

/** @returns the revisions, oldest first */
async function revisionsOf(needs: FirstRevisionsNeeds, project: string, deploy: StoredDeploy): Promise<Revision[]> {
  const { store, state, records } = needs
  const { file, source, definitions = [], hosts: names } = records.get(project)
  const hosts = []
  for (const host of names) {
    const { service } = (await getJson<{ service?: string }>(store, `gateway/hosts/${host}`)) ?? {}
    if (service !== undefined) hosts.push({ host, service })
  }

  const current = plansOf(project, state.plans()).map((plan) => deploymentOf(plan))
  const before: Deployment[] = []
  for (const deployment of current) {
    const { from } = deploy.steps.find(({ service }) => service === deployment.service) ?? {}
    const history = await state.history(deployment.service)
    before.push(history.find((entry) => entry.deployment.generation === from)?.deployment ?? deployment)
  }

  const common = { kind: 'deploy', file, hosts, secrets: {} } as const
  const last: Revision = {
    ...common,
    number: deploy.number,
    by: deploy.by,
    atMs: deploy.atMs,
    source,
    definitions,
    state: deploy.state,
    deployments: current,
    unlisted: deploy.last.pruned,
    changedServices: deploy.steps.map(({ service }) => service),
  }

  const changed = before.filter((deployment, index) => deployment.generation !== current[index]?.generation)
  const [newest = before[0]] = changed.toSorted((a, b) => b.atMs - a.atMs)
  const isUnchanged = changed.length === 0 && deploy.state === 'succeeded'
  const isNumberFree = deploy.number - 1 > (records.revisions(project)[0]?.number ?? 0)
  if (isUnchanged || !newest || !isNumberFree) return [last]

  const origin = { number: deploy.number - 1, by: newest.by, atMs: newest.atMs, source: newest.source }
  const content = { deployments: before, unlisted: [], definitions: [], changedServices: [] }
  return [{ ...common, ...origin, ...content, state: 'succeeded' }, last]
}
