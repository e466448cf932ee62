/* Decides whether a database or a bucket runs as a container or as the installed server. */
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { DeployError } from '../../base/errors.ts'
import type { DatabaseForm } from '../../base/services/databases.ts'
import type { ArtifactStore } from '../../bundles/index.ts'
import { bucketOfData, databaseOfData, hasData } from '../../deploy/coordinator/data-directories.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { deploymentOf, isEligible, type PlanNode } from '../../deploy/plan/index.ts'
import type { DatabaseFormRequest } from '../contract/database-schemas.ts'

export interface ServerFormNeeds {
  state: DesiredState
  artifacts: Pick<ArtifactStore, 'get'>
  reconciler: Pick<Reconciler, 'planNodes'>
}

interface Server {
  title: string
  /** The label of the nodes on which it is installed. */
  label: string
  /** Lists the other versions that the nodes have, as a file would name them. */
  otherVersions?: (nodes: readonly PlanNode[]) => string[]
}

/** @throws {DeployError} P2P_DEPLOY_REFUSED if no node can run the server */
export function chooseForm(
  needs: ServerFormNeeds,
  { service, labels, form }: Pick<DatabaseFormRequest, 'service' | 'labels' | 'form'>,
  { title, label, otherVersions }: Server,
): { form: DatabaseForm; reason?: string } {
  const kept = formOfData(needs, service)
  if (kept) return { form: form ?? kept }
  if (form === 'container') return { form }

  const nodes = needs.reconciler.planNodes().filter((node) => isEligible(node, { placement: { labels } }))
  const hasEngine = nodes.some((node) => ENGINE_LABEL in node.labels)
  if (form === undefined && hasEngine) return { form: 'container', reason: `${title} runs as a container` }

  if (nodes.some((node) => label in node.labels)) {
    const reason = `${title} runs as the installed server, because no node for it has a container engine`
    return form ? { form } : { form: 'program', reason }
  }

  const which = Object.keys(labels).length > 0 ? 'no node with its labels' : 'no node'
  const missing = form ? `${title}. Install it` : `a container engine or ${title}. Install either`
  const others = otherVersions?.(nodes) ?? []
  const offer = others.length > 0 ? `, or use a version that is installed: ${others.join(', ')}` : ''
  throw new DeployError('P2P_DEPLOY_REFUSED', `${which} has ${missing} and restart the node${offer}`, { service })
}

function formOfData({ state, artifacts }: ServerFormNeeds, service: string): DatabaseForm | undefined {
  const history = { plan: state.plan(service), directories: state.directories() }
  const writer = databaseOfData(service, history) ?? bucketOfData(service, history)
  if (writer) return writer.form
  if (!history.plan || !hasData(service, history)) return undefined

  const running = artifacts.get(deploymentOf(history.plan).artifact)
  return running && (running.manifest.container ? 'container' : 'program')
}
