import type { FirewallBlock } from '../../../base/services/container-ports.ts'
import { codeOf, messageOf } from '../../../base/errors.ts'
import type { NodeId } from '../../../base/cluster/identity.ts'
import type { WhyAnswer } from '../../contract/why-schemas.ts'
import { categoryOf } from '../../problems/causes.ts'
import { sentence } from '../../problems/wording.ts'
import type { ServiceWhyFacts } from './why-facts.ts'

export interface FirewallNeeds {
  /** Has a node connect to itself from a container. */
  checkFirewall?: ((nodeId: NodeId) => Promise<FirewallBlock | undefined>) | undefined
}

/** Tests the path from a container to the services that it uses. A firewall in the way becomes the cause, because it explains the symptoms. */
export async function withFirewallCheck(
  { checkFirewall }: FirewallNeeds,
  answer: WhyAnswer,
  nodes: ServiceWhyFacts['nodes'],
): Promise<WhyAnswer> {
  if (!checkFirewall || answer.state === 'stopped' || answer.cause?.code === 'engine-down') return answer
  const unknown: string[] = []
  const check = async (nodeId: NodeId): Promise<(FirewallBlock & { nodeId: NodeId }) | undefined> => {
    try {
      const block = await checkFirewall(nodeId)
      return block && { ...block, nodeId }
    } catch (error) {
      const reason = codeOf(error) === 'P2P_RPC_METHOD_NOT_FOUND' ? 'it runs an earlier release' : messageOf(error)
      unknown.push(sentence(`The firewall of ${nodeId} was not checked: ${reason}`))
      return undefined
    }
  }
  const found = await Promise.all(nodes.filter(({ status }) => status === 'alive').map(({ nodeId }) => check(nodeId)))
  const blocks = found.filter((block) => block !== undefined)
  const [first] = blocks
  if (!first) return { ...answer, summary: [answer.summary, ...unknown].join(' ') }
  const text = sentence(`On ${blocks.map(({ nodeId }) => nodeId).join(', ')}, ${first.reason}`)
  return {
    ...answer,
    ...(answer.state === 'well' && {
      state: 'degraded',
      summary: `${answer.name} cannot reach the services that it uses.`,
    }),
    cause: { code: 'dependency', what: categoryOf('dependency'), text },
    remedy: `Run this on ${blocks.flatMap(({ nodeId, rule }) => (rule === first.rule ? nodeId : [])).join(', ')}: ${first.rule}`,
  }
}
