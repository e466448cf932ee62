import { DeployError } from '../../../base/errors.ts'
import type { Deployment } from '../../contract/deployment.ts'
import type { StoredVariable } from '../../contract/project-variables.ts'
import { isVersion, type ProjectRequest, type RollbackChoice } from '../../contract/project.ts'
import type { SecretValue } from '../../contract/secrets.ts'
import { findSharedSecret, variablesRequest } from '../variables/change-variables.ts'
import { storedVariables } from '../variables/stored-variables.ts'
import { changedVariables } from './compare-states.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { currentState, deploymentIn } from './project-state.ts'
import type { Revision } from './project-store.ts'
import { requestFor, rollbackRequest, withCurrentCopies, withSecretsSince } from './rollback-request.ts'
import { undoVerdict } from '../../contract/undo-verdict.ts'
import { effectsToUndo } from '../undo/revision-effects.ts'

type Caller = Omit<RollbackChoice, 'revision'>

/** @see Projects.undoRequest */
export function undoRequest(
  needs: ProjectNeeds,
  { revision: number, ...caller }: Caller & { revision: number },
): ProjectRequest {
  const { project } = caller
  const good = needs.records.revisions(project).filter(({ state }) => state === 'succeeded')
  const undone = good.find((each) => each.number === number)
  if (!undone) throw cannotUndo(project, number, `it is not a successful revision. See p2p history ${project}`)

  const successor = good.find((each) => each.number > number && overwrites(each, undone))
  if (successor)
    throw cannotUndo(project, number, `revision ${successor.number} has replaced that change. Undo that one instead`)

  const verdict = undoVerdict(effectsToUndo(undone, needs.records.revisions(project)), caller.actor)
  if (verdict.answer === 'refuse') {
    const fix = undone.kind === 'release' ? `To restore that, see p2p backups ${project}` : 'Deploy a fix instead'
    throw cannotUndo(project, number, `${verdict.reason}. ${fix}`)
  }

  return { ...reversalOf(needs, caller, undone), undoes: number }
}

function reversalOf(needs: ProjectNeeds, caller: Caller, undone: Revision): ProjectRequest {
  const { project } = caller
  const { number, replaced = {} } = undone
  const { kind } = undone
  if (isVersion({ kind })) {
    const previous = needs.records.revisions(project).find((each) => each.number === replaced.revision)
    return rollbackRequest(needs, {
      ...caller,
      revision: previous?.state === 'succeeded' ? previous.number : undefined,
    })
  }

  const common = { ...caller, kind, reason: `undo revision ${number}` }
  if (replaced.deployment)
    return { ...common, services: [previousService(needs, project, number, replaced.deployment)] }
  if (!replaced.variables)
    throw cannotUndo(project, number, 'what it replaced was not recorded. Set the previous values yourself')

  const { variables, secretValues } = previousValues(needs, project, undone)
  const shared = findSharedSecret(needs, project, secretValues)
  if (shared) {
    const fix = `Set the previous value with p2p secrets set ${shared.name}`
    throw cannotUndo(
      project,
      number,
      `${shared.service} also uses the secret ${shared.name}, and would keep its value. ${fix}`,
    )
  }

  return variablesRequest(needs, { ...common, variables, secretValues })
}

/** Whether a later revision has changed the same thing again. */
export function overwrites(later: Revision, earlier: Revision): boolean {
  const { kind } = earlier
  const isNewVersion = isVersion(later)
  if (isVersion({ kind })) return isNewVersion
  if (kind === 'service') {
    const isSameService = later.changedServices.some((service) => earlier.changedServices.includes(service))
    return isSameService && (isNewVersion || later.kind === 'service')
  }

  const namesOf = ({ replaced, variables }: Revision): string[] =>
    Object.keys({ ...replaced?.variables, ...variables?.secretVersions })
  return namesOf(later).some((name) => namesOf(earlier).includes(name))
}

function previousService(
  needs: ProjectNeeds,
  project: string,
  number: number,
  previous: Deployment,
): ProjectRequest['services'][number] {
  const { service } = previous
  const current = deploymentIn(currentState(needs, project), service)
  if (!current) throw cannotUndo(project, number, `${service} has been removed. Deploy the project again`)

  // As in a rollback of the service, scaling and moves stay.
  const { count, placement, isStopped } = current
  const withSecrets = withSecretsSince(needs, project, number, previous)
  const request = requestFor({ ...withCurrentCopies(withSecrets, current), count, placement })
  return { service, request: { ...request, isComplete: true, rollback: { secretVersions: {}, isStopped } } }
}

/** A variable that has become a secret stays one, so its previous value returns as the value of that secret. */
function previousValues(
  needs: ProjectNeeds,
  project: string,
  undone: Revision,
): { variables: StoredVariable[]; secretValues: SecretValue[] } {
  const current = storedVariables(needs, project)
  const { removedSecrets = {} } = needs.records.get(project)
  const values = new Map(previousSecrets(needs, project, undone).map(({ name, value }) => [name, value]))

  const staying: string[] = []
  const variables = previousVariables(needs, project, undone).map((variable): StoredVariable => {
    const { value, ...rest } = variable
    const secret = `${project}/${variable.name}`
    const now = current.find((each) => each.secret === secret)
    const isRestored = Object.hasOwn(undone.replaced?.variables ?? {}, variable.name)
    if (!value || !isRestored || !(now ?? Object.hasOwn(removedSecrets, secret))) return variable

    values.set(secret, value)
    if (!now || !needs.secrets.isLatest(secret, value)) return { ...rest, secret }
    staying.push(variable.name)
    return now
  })

  const secretValues = [...values].map(([name, value]) => ({ name, value }))
  const changesSecret = secretValues.some(({ name, value }) => !needs.secrets.isLatest(name, value))
  if (staying.length > 0 && !changesSecret && changedVariables(current, variables).length === 0) {
    const fix = `To get a plain variable, first run: p2p env unset ${project} ${staying.join(' ')}`
    throw cannotUndo(
      project,
      undone.number,
      `it has only made ${staying.join(', ')} secret, and a secret stays one. ${fix}`,
    )
  }
  return { variables, secretValues }
}

function previousVariables(needs: ProjectNeeds, project: string, { number, replaced }: Revision): StoredVariable[] {
  const previous = replaced?.variables ?? {}
  const restored = Object.values(previous).filter((variable) => variable !== null)
  const lost = restored.find(({ secret }) => secret !== undefined && needs.secrets.version(secret) === undefined)
  if (lost) throw cannotUndo(project, number, `the value of ${lost.name} has been deleted. Set it again`)

  const untouched = storedVariables(needs, project).filter(({ name }) => !Object.hasOwn(previous, name))
  return [...untouched, ...restored]
}

function previousSecrets({ secrets }: ProjectNeeds, project: string, { number, replaced }: Revision): SecretValue[] {
  return Object.entries(replaced?.secretVersions ?? {}).map(([name, version]) => {
    const value = secrets.value(name, version)
    if (value !== undefined) return { name, value }
    throw cannotUndo(project, number, `the previous value of ${name} is gone. Set it with p2p secrets set ${name}`)
  })
}

function cannotUndo(project: string, number: number, reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_NO_EARLIER', `Cannot undo revision ${number} of ${project}: ${reason}`, {
    project,
  })
}
