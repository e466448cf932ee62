import { DeployError } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { looksLikeSecret } from '../../../base/text/variables.ts'
import { BUILD_LACKS } from '../../../builds/contract/build.ts'
import { NO_HOST_STEPS } from '../../contract/host-steps.ts'
import type { VariablesChange, VariablesResult } from '../../contract/project-variables.ts'
import { type ProjectRequest, requireAccepted, type RequestedService } from '../../contract/project.ts'
import type { SecretValue } from '../../contract/secrets.ts'
import { beginChange, type ChangeNeeds } from '../projects/begin-change.ts'
import { compareStates } from '../projects/compare-states.ts'
import { type PlannedProject, planProject } from '../projects/plan-project.ts'
import type { ProjectNeeds } from '../projects/project-needs.ts'
import { plansOf } from '../projects/project-services.ts'
import { currentState, dataAgeIn } from '../projects/project-state.ts'
import { isRefusedAddition, runningRevision } from '../projects/revisions.ts'
import { rebuildRequest } from '../projects/rebuild-request.ts'
import { skippedReleaseCommandText } from '../release-command.ts'
import { namesIn, overrideWarnings } from './inheritance.ts'
import {
  type EditedVariables,
  editVariables,
  saveVariables,
  storedVariables,
  variableSetOf,
} from './stored-variables.ts'

/** An operation and a revision each hold a duplicate for every service, within one value of the store. */
const TOTAL_BYTES_MAX = 384 * 1_024

/** Checks a change of a project's variables, and begins it unless it is a dry run. Call it in the project's turn. */
export async function changeVariables(
  needs: ChangeNeeds,
  change: VariablesChange,
  by: string,
): Promise<VariablesResult> {
  const { project, rights } = change
  const edited = editVariables(needs, change, { by, changedAtMs: needs.clock.wallMs() })
  const { variables, secretValues, changed } = edited
  const warnings = valueWarnings(needs, change, edited)
  if (changed.length === 0) return { changed, warnings, comparison: [] }
  if (change.forPreviews) return { changed, warnings, comparison: await changeForPreviews(needs, change, edited, by) }

  const reason = reasonOf(edited)
  const intent = { isIntended: change.isIntended, skipsCheck: change.skipsCheck }
  const request = variablesRequest(needs, {
    kind: 'variables',
    project,
    rights,
    reason,
    variables,
    secretValues,
    ...intent,
  })
  const planned = await planProject(needs, request)
  requireAccepted(planned.plan, 'changed')
  warnings.push(...serviceWarnings(needs, request, planned, changed))

  const operation = change.dryRun ? undefined : await beginChange(needs, { request, planned, hosts: NO_HOST_STEPS, by })
  return { changed, warnings, comparison: planned.plan.comparison, operation }
}

/** The variables that previews share belong to no running state, so they are stored at once. */
async function changeForPreviews(
  needs: ChangeNeeds,
  { project, dryRun }: VariablesChange,
  { variables, secretValues }: EditedVariables,
  by: string,
): Promise<VariablesResult['comparison']> {
  const current = { ...currentState(needs, project), variables: storedVariables(needs, project, true) }
  if (!dryRun) {
    await needs.reconciler.inTurn(() => needs.secrets.setAll(secretValues, by))
    await saveVariables(needs, project, variables, true)
  }
  return compareStates(current, { ...current, variables }, { artifacts: needs.artifacts, revisions: [] })
}

/** Completes a change of variables or secrets with the services that get them. Each keeps the code that it runs. */
export function variablesRequest(needs: ProjectNeeds, change: Omit<ProjectRequest, 'services'>): ProjectRequest {
  const { project, variables } = change
  const secretValues = (change.secretValues ?? []).filter(({ name, value }) => !needs.secrets.isLatest(name, value))
  requireUnshared(needs, project, secretValues)

  const { deployments } = currentState(needs, project)
  const bytes = Buffer.byteLength(JSON.stringify(variableSetOf(needs, project, { own: variables })))
  if (bytes * deployments.length > TOTAL_BYTES_MAX) {
    const message = `The variables are too large for ${deployments.length} services. Make large values secret. Nothing was changed`
    throw new DeployError('P2P_DEPLOY_INVALID', message, { project })
  }

  const services: RequestedService[] = []
  for (const deployment of deployments) {
    const artifact = needs.artifacts.get(deployment.artifact)
    if (!artifact || needs.isDatabase(artifact) || deployment.job?.kind === 'once') continue
    if (isRefusedAddition(needs.records.revisions(project), needs.state.plan(deployment.service))) continue
    services.push(rebuildRequest(needs, project, deployment) ?? { service: deployment.service, request: {} })
  }

  // Whatever a preview has was checked against its limits, which differ from the caller's.
  const rights = needs.originalOf(project) === undefined ? change.rights : 'operator'
  return { ...change, rights, secretValues, services }
}

/** Says where the change does not reach a service, its build or its release command. */
function serviceWarnings(
  needs: ProjectNeeds,
  { project, services, variables }: ProjectRequest,
  { plan, current, next, rollouts }: PlannedProject,
  changed: readonly string[],
): string[] {
  const set = variableSetOf(needs, project, { own: variables })
  const given = namesIn(set).filter((name) => changed.includes(name))
  const warnings: string[] = []

  for (const deployment of current.deployments) {
    const { service } = deployment
    const artifact = needs.artifacts.get(deployment.artifact)
    if (!artifact || needs.isDatabase(artifact)) continue

    warnings.push(
      ...overrideWarnings(deployment, artifact.manifest, given, (name) => needs.secrets.values(name)[0], set),
    )
    if (artifact.output && services.some((each) => each.service === service && !each.build))
      warnings.push(`${service} cannot be built again until its next deploy, so only its processes get the change`)
    if (isRefusedAddition(needs.records.revisions(project), needs.state.plan(service)))
      warnings.push(`${service} stays stopped, because the deploy that added it failed. To start it, deploy again`)
    if (next.releaseCommands.get(service)?.runs === false)
      warnings.push(`${service}: ${skippedReleaseCommandText(deployment, dataAgeIn(current, deployment))}`)
  }

  for (const { service, notes = [], warnings: own } of plan.services) {
    const aboutBuild = [...notes, ...own].filter((text) => text.startsWith(BUILD_LACKS))
    warnings.push(...aboutBuild.map((text) => `${service}: ${text}`))
  }

  const revisions = needs.records.revisions(project)
  const base = runningRevision(revisions, plansOf(project, needs.state.plans()))?.revision ?? revisions[0]
  if (rollouts.length > 0 && base?.state === 'failed')
    warnings.push(`The last deploy of ${project} failed. Deploy again for the steps that it skipped`)
  return warnings
}

/** A pasted file must not replace a database's password, or a secret whose other users this change would not reach. */
function requireUnshared(needs: ProjectNeeds, project: string, values: readonly SecretValue[]): void {
  const shared = findSharedSecret(needs, project, values)
  if (!shared) return

  const message = `${shared.service} uses the secret ${shared.name}. Leave that variable out, or replace it with p2p secrets set ${shared.name}. Nothing was changed`
  throw new DeployError('P2P_DEPLOY_REFUSED', message, { project })
}

/** Finds a secret that would get a new value, although a database or a service of another project uses it. */
export function findSharedSecret(
  { state, artifacts, isDatabase, secrets }: ProjectNeeds,
  project: string,
  values: readonly SecretValue[],
): { name: string; service: string } | undefined {
  const changed = values.filter(({ name, value }) => !secrets.isLatest(name, value))

  for (const deployment of state.deployments()) {
    const used = changed.find(({ name }) => Object.values(deployment.secrets).includes(name))
    const artifact = artifacts.get(deployment.artifact)
    const isReached = deployment.project === project && !(artifact && isDatabase(artifact))
    if (used && !isReached) return { name: used.name, service: deployment.service }
  }
  return undefined
}

function reasonOf({ variables, changed }: EditedVariables): string {
  const byVerb = Map.groupBy(changed, (name) => (variables.some((each) => each.name === name) ? 'set' : 'removed'))
  return cutText([...byVerb].map(([verb, names]) => `${verb} ${names.join(', ')}`).join('; '), 200)
}

function valueWarnings(needs: ChangeNeeds, change: VariablesChange, { variables }: EditedVariables): string[] {
  const { project, forPreviews } = change
  const earlier = storedVariables(needs, project, forPreviews)
  const warnings = change.variables.flatMap(({ name, value }) => {
    const [before, after] = [earlier, variables].map((all) => all.find((each) => each.name === name))
    if (value === null && !before)
      return `${name} is not a variable of the project. If the file sets it, remove it there`
    if (value === null)
      return before?.secret
        ? `The value of ${name} stays stored until an admin runs: p2p secrets delete ${before.secret}`
        : []
    if (/\$\{\w|\{(url|uses|secret|volume|data|port)[:}]/.test(value))
      return `${name} is passed as written: \${…} is never expanded, and {…} only under "env" in p2p.yaml`
    if (/(:\/\/|@)(localhost|127\.0\.0\.1)\b/.test(value))
      return `${name} refers to localhost, which is probably a value for development`
    return after?.secret === undefined && looksLikeSecret(name, value)
      ? `${name} looks like a secret, and operators can read it. Set it again as a secret (--secret)`
      : []
  })
  return forPreviews ? [...warnings, 'Running previews get the change at their next deploy or restart'] : warnings
}
