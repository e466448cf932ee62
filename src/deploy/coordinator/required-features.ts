import type { Deployment, DeployPlan, Requirement } from '../contract/deployment.ts'
import { outdatedRemedy, outdatedText, type PlanNode, type ServicePlan, isEligible } from '../plan/index.ts'
import { secretBehind } from '../plan/secret-variables.ts'
import type { PreparationInput } from './preparation.ts'

/** Records what a node must provide to run the deployment. */
export function withRequirements(deployment: Deployment, artifact: PreparationInput['artifact']): Deployment {
  const manifest = artifact?.manifest ?? {}
  const isNeeded: Record<Requirement, boolean> = {
    builds: !artifact?.image && (artifact?.isSource ?? artifact?.output) !== undefined,
    closedPorts: manifest.publish === false,
    containers: manifest.kind === 'container',
    pip: artifact?.needsPip === true,
    pythonServices: manifest.pythonService === true,
    secretVariables: Object.keys(deployment.env ?? {}).some((name) => secretBehind(deployment, name) !== undefined),
    uses: deployment.uses !== undefined,
  }

  const requires = (Object.keys(isNeeded) as Requirement[]).filter((each) => isNeeded[each])
  return requires.length > 0 ? { ...deployment, requires } : deployment
}

/** Refuses a deployment that would have to leave or skip a node because that node runs 3.20, or lacks Python or pip. */
export function outdatedRefusals(
  deployment: Deployment,
  plan: Partial<Pick<ServicePlan, 'data' | 'nodes'>> | undefined,
  nodes: readonly PlanNode[],
): DeployPlan['refusals'] {
  const { placement, count } = deployment
  const dataNodes = new Set(plan?.data?.map(({ nodeId }) => nodeId))
  const current = new Set(plan?.nodes?.map(({ nodeId }) => nodeId))
  const isNeeded = (node: PlanNode): boolean =>
    dataNodes.has(node.nodeId) || (isEligible(node, { placement }) && (count === 'every' || current.has(node.nodeId)))
  const outdated = nodes
    .filter((node) => (node.status === 'alive' || dataNodes.has(node.nodeId)) && isNeeded(node))
    .filter((node) => outdatedText(node, deployment) !== undefined)
  if (outdated.length === 0) return []

  const texts = outdated.map((node) => outdatedText(node, deployment))
  const remedy = outdatedRemedy(outdated, deployment).replace(/^./, (first) => first.toLowerCase())
  return [{ code: 'P2P_DEPLOY_REFUSED', message: `${texts.join('; ')}: ${remedy}` }]
}
