import type { ContainerProbe } from '../../../base/services/container-probe.ts'
import { messageOf } from '../../../base/errors.ts'
import type { NodeId } from '../../../base/cluster/identity.ts'
import { stepsOf } from '../../contract/problem-parts.ts'
import type { WhyAnswer } from '../../contract/why-schemas.ts'
import { categoryOf } from '../../problems/causes.ts'
import { sentence } from '../../problems/wording.ts'
import type { ServiceWhyFacts } from './why-facts.ts'

export interface ContainerProbeNeeds {
  /** Has a node run its test container. */
  checkFirewall?: ((nodeId: NodeId) => Promise<ContainerProbe>) | undefined
}

/** `failure` says why the container did not run. */
type NodeProbe = ContainerProbe & { nodeId: NodeId; failure?: string }

/**
 * Runs a test container on the nodes of a container service. A firewall in the way of its uses becomes the cause, because it explains the
 * symptoms. So do denied signals, if the service is unhealthy.
 */
export async function withContainerProbe(
  { checkFirewall }: ContainerProbeNeeds,
  answer: WhyAnswer,
  { nodes, connectsToNode }: { nodes: ServiceWhyFacts['nodes']; connectsToNode: boolean },
): Promise<WhyAnswer> {
  if (!checkFirewall || answer.state === 'stopped' || answer.cause?.code === 'engine-down') return answer

  const isUnhealthy = answer.state !== 'well'
  if (!connectsToNode && !isUnhealthy) return answer

  const probeNode = async (nodeId: NodeId): Promise<NodeProbe> => {
    try {
      return { ...(await checkFirewall(nodeId)), nodeId }
    } catch (error) {
      return { nodeId, failure: messageOf(error) }
    }
  }
  const alive = nodes.filter(({ status }) => status === 'alive')
  const probes = await Promise.all(alive.map(({ nodeId }) => probeNode(nodeId)))

  const blocked = connectsToNode ? withFirewallCause(answer, probes) : undefined
  const denied = isUnhealthy ? withSignalCause(answer, probes) : undefined
  const explained = denied ?? blocked
  if (explained) return explained

  const notes = [
    ...(connectsToNode ? probes.flatMap(uncheckedFirewall) : []),
    ...probes.flatMap(isUnhealthy ? uncheckedSignals : deniedSignals),
  ]
  return { ...answer, summary: [answer.summary, ...notes.map(sentence)].join(' ') }
}

function withFirewallCause(answer: WhyAnswer, probes: readonly NodeProbe[]): WhyAnswer | undefined {
  const blocks = probes.flatMap(({ nodeId, block }) => (block ? { ...block, nodeId } : []))
  const [first] = blocks
  if (!first) return undefined

  const text = sentence(`On ${namesOf(blocks)}, ${first.reason}`)
  const remedy = `Run this on ${namesOf(blocks.filter(({ rule }) => rule === first.rule))}: ${first.rule}`
  const explained = withCause(answer, { code: 'dependency', what: categoryOf('dependency'), text }, remedy)
  if (answer.state !== 'well') return explained

  return { ...explained, state: 'degraded', summary: `${answer.name} cannot reach the services that it uses.` }
}

/** Not every image needs signals, so the cause that was found before stays in the text. */
function withSignalCause(answer: WhyAnswer, probes: readonly NodeProbe[]): WhyAnswer | undefined {
  const denials = probes.flatMap(({ nodeId, signals }) => (signals?.state === 'denied' ? { ...signals, nodeId } : []))
  const [first] = denials
  if (!first) return undefined

  const names = namesOf(denials.filter(({ reason }) => reason === first.reason))
  const text = [sentence(`On ${names}, ${first.reason}`), answer.cause?.text ?? []].flat().join(' ')
  const cause = { ...answer.cause, code: 'container-signals', what: categoryOf('container-signals'), text } as const
  return withCause(answer, cause, sentence(`On ${names}, ${first.remedy}`))
}

/** Clients show `parts`, so those of the earlier cause must go with it. */
function withCause(
  { problem_id: _explained, ...answer }: WhyAnswer,
  cause: NonNullable<WhyAnswer['cause']>,
  remedy: string,
): WhyAnswer {
  return { ...answer, cause, remedy, parts: { reason: cause.text, evidence: [], ...stepsOf(remedy) } }
}

function uncheckedFirewall({ nodeId, failure }: NodeProbe): string[] {
  return failure === undefined ? [] : [`The firewall of ${nodeId} was not checked: ${failure}`]
}

function uncheckedSignals({ nodeId, failure, signals }: NodeProbe): string[] {
  if (signals?.state === 'delivered') return []
  return [
    `Signals in the containers of ${nodeId} were not checked: ${failure ?? signals?.reason ?? 'it reported no result'}`,
  ]
}

function deniedSignals({ nodeId, signals }: NodeProbe): string[] {
  return signals?.state === 'denied' ? [`On ${nodeId}, ${signals.reason}. To fix that, ${signals.remedy}`] : []
}

function namesOf(some: readonly { nodeId: NodeId }[]): string {
  return some.map(({ nodeId }) => nodeId).join(', ')
}
