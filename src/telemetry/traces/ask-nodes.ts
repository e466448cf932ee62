import type { z } from 'zod'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import { codeOf } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import { TRACES_SERVICE } from './trace-methods.ts'
import { firstNames } from '../../base/text/first-names.ts'

export interface AskNodesNeeds {
  clock: Clock
  random: Random
  membership: Pick<Membership, 'members' | 'self'>
  calls: Caller
}

interface Question<Answer> {
  method: string
  params: object
  answer: z.ZodType<Answer>
  signal?: AbortSignal
}

interface Answers<Answer> {
  answers: [NodeId, Answer][]
  /** Says which nodes have not answered. */
  notes: string[]
}

const RESPONSE_MS_MAX = 3_000
const NAMES_SHOWN_MAX = 8

/** Calls one of `traceMethods` on every node at once. Never rejects. */
export async function askNodes<Answer>(needs: AskNodesNeeds, question: Question<Answer>): Promise<Answers<Answer>> {
  const { membership, calls } = needs
  const { method, params, answer, signal = new AbortController().signal } = question
  const answers: [NodeId, Answer][] = []
  const without: NodeId[] = []
  const silent: NodeId[] = []

  const ask = async ({ record: { nodeId } }: Member): Promise<void> => {
    const context = contextOfNode(needs, membership.self().record, TRACES_SERVICE, RESPONSE_MS_MAX, signal)
    try {
      answers.push([nodeId, answer.parse(await calls.call(`${TRACES_SERVICE}/${method}`, params, context, nodeId))])
    } catch (error) {
      const lacking = codeOf(error) === 'P2P_RPC_METHOD_NOT_FOUND' ? without : silent
      lacking.push(nodeId)
    }
  }
  await Promise.all(membership.members().filter(isOnline).map(ask))

  const notes = [
    ...noteOn(without, 'No calls are recorded on NODES, because of keep_traces: false.'),
    ...noteOn(silent, 'NODES did not respond, so recent calls there may be missing.'),
  ]
  return { answers, notes }
}

function noteOn(nodes: readonly NodeId[], template: string): string[] {
  return nodes.length === 0 ? [] : [template.replace('NODES', firstNames(nodes.toSorted(), NAMES_SHOWN_MAX))]
}
