import type { Deployment } from '../../contract/deployment.ts'
import { deploymentOf } from '../../plan/index.ts'
import type { NewOperation } from '../operations/operation-runner.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { plansOf } from './project-services.ts'
import { deploySteps, indexesOf } from './project-steps.ts'
import type { ProjectRecord, Revision, StoredDeploy } from './project-store.ts'
import { fromStoredRequest } from '../operations/stored-rights.ts'

/**
 * Converts the last deploy that a release before 3.5 recorded into revisions, so that it can be rolled back, and into an operation if it is
 * still running.
 * @returns the revisions, oldest first
 */
export async function convertEarlierDeploy(
  { state, records }: Pick<ProjectNeeds, 'state' | 'records'>,
  record: ProjectRecord & { deploy: StoredDeploy },
  hosts: Revision['hosts'],
): Promise<{ revisions: Revision[]; operation?: NewOperation }> {
  const { name, file, source, deploy, definitions = [], knownServices: owners } = record
  const { by, atMs, steps, last } = deploy
  const current = plansOf(name, state.plans()).map((plan) => deploymentOf(plan))
  const before: Deployment[] = []
  for (const deployment of current) {
    const { from } = steps.find(({ service }) => service === deployment.service) ?? {}
    const history = from === undefined ? [] : await state.history(deployment.service)
    before.push(history.find((entry) => entry.deployment.generation === from)?.deployment ?? deployment)
  }
  const changed = before.filter((deployment, index) => deployment.generation !== current[index]?.generation)
  const known = records.revisions(name)[0]?.number ?? 0
  const hasEarlier = changed.length > 0 || deploy.state !== 'succeeded'
  const number = Math.max(deploy.number, known + (hasEarlier ? 2 : 1))
  const common = { file, hosts, unlisted: last.pruned, secrets: {}, changedServices: [] }
  const [newest = before[0]] = changed.toSorted((a, b) => b.atMs - a.atMs)
  const revisions: Revision[] = [
    {
      ...common,
      number,
      by,
      atMs,
      source,
      definitions,
      state: deploy.state,
      deployments: current,
      isProvisional: deploy.state === 'running',
      changedServices: steps.map(({ service }) => service),
    },
  ]
  if (hasEarlier && newest && deploy.number > 1) {
    const origin = { by: newest.by, atMs: newest.atMs, source: newest.source }
    revisions.unshift({
      ...common,
      ...origin,
      number: number - 1,
      state: 'succeeded',
      deployments: before,
      unlisted: [],
      definitions: [],
    })
  }
  if (deploy.state !== 'running') return { revisions }
  const rollouts: NewOperation['steps'][number][] = []
  for (const { reason: message, after = [], replaces = [], ...step } of steps) {
    const title = `Deploy ${step.service}`
    const request = step.request && fromStoredRequest(step.request)
    rollouts.push({ ...step, request, message, action: 'deploy', title, replaces, needs: indexesOf(rollouts, after) })
  }
  const rest = { hosts: { first: [], last: last.routes, removed: last.removedHosts }, owners, pruned: last.pruned }
  const planned = deploySteps({ ...rest, rollouts })
  return {
    revisions,
    operation: { kind: 'deploy', scope: 'project', subject: name, by, revision: number, steps: planned },
  }
}
