import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { codeOf, DeployError, messageOf, RpcError } from '../../base/errors.ts'
import {
  type ProjectRequest,
  requireAccepted,
  type RevisionStatus,
  type RollbackChoice,
} from '../../deploy/contract/project.ts'
import type { AuditTrail } from '../../base/logging/audit.ts'
import type { SecretFacts } from '../../deploy/contract/secrets.ts'
import { revisionToUndo } from '../../deploy/contract/revision-to-undo.ts'
import { Rights } from '../rights/rights.ts'
import { type ProjectRequestNeeds, projectRequests } from './project-requests.ts'
import { requireSettable } from './secret-rights.ts'

/** The author of the revisions that the cluster creates. No user can have this name. */
const AUTOMATIC = 'undo:auto'

export interface UndoNeeds extends ProjectRequestNeeds {
  secrets?: { list(names: readonly string[]): SecretFacts[] }
  isClusterSecret?: (name: string) => boolean
}

export interface Undo {
  /** The revision to undo. */
  revision: RevisionStatus
  request: ProjectRequest
}

/**
 * Returns the request that undoes one revision with the caller's rights.
 * @throws {P2PError} P2P_DEPLOY_NO_EARLIER, P2P_DEPLOY_BUSY, P2P_RPC_ACCESS_DENIED
 */
export function undoOf(
  needs: UndoNeeds,
  project: string,
  choice: Pick<RollbackChoice, 'revision' | 'force' | 'actor'>,
  rights: Rights,
): Undo {
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage projects')()
  const previews = coordinatorPart(needs.previews, needs.membership, 'manage projects')()
  const { known, rightsOf } = projectRequests(needs)
  const caller = rightsOf(known(project, rights).name, rights)

  const revisions = projects.revisions(project)
  const number = choice.revision ?? revisionToUndo(revisions, projects.trials.revisions(project))
  const revision = revisions.find((each) => each.number === number)
  if (!revision) {
    const missing = number === undefined ? 'successful revision' : `revision ${number}`
    const message = `${project} has no ${missing} to undo. List its revisions with: p2p history ${project}`
    throw new DeployError('P2P_DEPLOY_NO_EARLIER', message, { project })
  }

  if (choice.revision === undefined && revision.undoes !== undefined) {
    const message = `The latest change of ${project} has undone revision ${revision.undoes}, and undoing it would bring that back. Choose a revision from p2p history ${project}, and run: p2p undo ${project} REVISION`
    throw new DeployError('P2P_DEPLOY_NO_EARLIER', message, { project })
  }

  const request = projects.undoRequest({ ...caller, ...choice, revision: revision.number })
  if (!request.rollback && !rights.may('POST /api/projects/{project}/variables')) {
    const message = `Undoing revision ${number} is not a rollback, so this token may not do it. Ask an operator of ${project} to run: p2p undo ${project} ${number}`
    throw new RpcError('P2P_RPC_ACCESS_DENIED', message)
  }

  // Another project, or the cluster itself, may use the same secret.
  const secrets = coordinatorPart(needs.secrets, needs.membership, 'store secrets')()
  const names = (request.secretValues ?? []).map(({ name }) => name)
  requireSettable(needs, rights, secrets.list(names), names)

  return { revision, request: previews.confine(request) }
}

/**
 * Starts to undo a revision for `undo: auto`. Whoever can push may have written that key, so the cluster acts with no
 * more rights than an operator of this project.
 * @throws {P2PError} P2P_DEPLOY_BUSY if it is worth another try
 */
export async function undoAutomatically(
  needs: UndoNeeds & { audit: Pick<AuditTrail, 'begin'> },
  project: string,
  number: number,
): Promise<void> {
  const projects = coordinatorPart(needs.projects, needs.membership, 'manage projects')()
  const busy = new DeployError('P2P_DEPLOY_BUSY', `${project} is being changed`, { project })
  if (projects.get(project)?.operation) throw busy

  const rights = new Rights(needs, { kind: 'person', name: AUTOMATIC, role: 'operator', projects: [project] })
  const afterRevision = projects.revisions(project)[0]?.number
  const end = await needs.audit.begin({ act: 'POST /api/projects/{project}/undo', who: AUTOMATIC, target: project })
  try {
    const undo = undoOf(needs, project, { revision: number, actor: 'trial' }, rights)
    const { plan, steps, request } = await projectRequests(needs).planned(undo.request, rights)
    requireAccepted(plan, 'changed')

    const reason = `automatic undo of revision ${number}, which failed its trial`
    const { operation } = await projects.deploy({ ...request, reason, afterRevision }, steps, AUTOMATIC)
    if (!operation) throw new DeployError('P2P_DEPLOY_REFUSED', 'no service runs with that change')
    void end('succeeded', `revision ${number}`)
  } catch (error) {
    void end('failed', codeOf(error))
    if (codeOf(error) === 'P2P_DEPLOY_STALE_PROPOSAL' || codeOf(error) === 'P2P_DEPLOY_BUSY') throw busy

    // The project's members will read this reason.
    const { message } = rights.withoutForeignNames({ message: messageOf(error) })
    throw new DeployError('P2P_DEPLOY_REFUSED', message, { project }, { cause: error })
  }
}
