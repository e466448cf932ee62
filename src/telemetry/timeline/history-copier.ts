import { z } from 'zod'
import type { AuditMirrors, AuditFeed } from '../../base/logging/audit.ts'
import type { Component } from '../../base/component.ts'
import { RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { leaderOf, leadershipOf, liveCoordinators } from '../../base/cluster/leader.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { EVENT_KINDS, EVENT_SEVERITIES, type NewTimelineEvent } from '../contract/timeline.ts'
import type { LogSpool } from '../logs/log-spool.ts'
import type { MarkedLines } from '../logs/received-lines.ts'
import type { EventStore } from './event-store.ts'

export interface HistoryCopierNeeds {
  log: Logger
  membership: Membership
  spool: Pick<LogSpool, 'addMarked'>
  audit: AuditFeed & { readonly mirrors: Pick<AuditMirrors, 'add'> }
  timeline: Pick<EventStore, 'onChange' | 'states' | 'addMirrored'>
}

/** Exchanges timeline events and audit records with the other coordinators. */
export interface HistoryCopier extends Component {
  /** Stores what another coordinator sent. Lines that were already stored are ignored. Pass it to the log store as `fileMarked`. */
  readonly file: (nodeId: NodeId, marked: MarkedLines) => Promise<void>
}

const STATES_PER_LINE = 100

const text = z.string().optional()
const MIRRORED = z.object({
  // Loose, so that fields of later releases are kept.
  audit: z
    .looseObject({
      seq: z.int(),
      time: z.iso.datetime(),
      phase: z.enum(['intent', 'outcome', 'notice']),
      act: z.string(),
      who: z.string(),
    })
    .optional(),
  event: z
    .object({
      type: z.string(),
      timeMs: z.number().min(0).max(8.64e15),
      kind: z.enum(EVENT_KINDS),
      severity: z.enum(EVENT_SEVERITIES),
      title: z.string(),
      detail: text,
      nodeId: text,
      service: text,
      traceId: text,
      cause: text,
    })
    .optional(),
  states: z.array(z.tuple([z.string(), z.string()])).optional(),
})

/**
 * Adds this coordinator's audit records and events to its log spool as marked lines, which reach the other coordinators with its log. The
 * states from which the timeline detects changes are copied too, so that a new leader reports only what changed. A single coordinator adds
 * nothing.
 */
export function createHistoryCopier({ log, membership, spool, audit, timeline }: HistoryCopierNeeds): HistoryCopier {
  const unsubscribe: (() => void)[] = []
  /** The leadership and the coordinators for which all states were last copied. */
  let copiedFor = ''

  function send(entry: object): void {
    if (membership.self().record.term !== undefined) spool.addMarked(entry)
  }

  function sendAllStates(): void {
    const { record } = membership.self()
    if (!record.term) return
    const audience = [leadershipOf(record), ...liveCoordinators(membership).map((each) => each.record.nodeId)].join()
    if (audience === copiedFor) return
    copiedFor = audience
    const states = timeline.states()
    for (let i = 0; i < states.length; i += STATES_PER_LINE) send({ states: states.slice(i, i + STATES_PER_LINE) })
  }

  return {
    name: 'history copier',
    async start() {
      unsubscribe.push(
        audit.onRecord((record) => send({ audit: record })),
        timeline.onChange(({ event, state }) => send({ event, states: state && [state] })),
        membership.onChange(({ member }) => member.record.role === 'coordinator' && sendAllStates()),
      )
      sendAllStates()
    },
    async stop() {
      for (const stop of unsubscribe.splice(0)) stop()
    },
    async file(nodeId, { epoch, lines }) {
      if (nodeId === membership.self().record.nodeId) return
      const role = membership.get(nodeId)?.record.role
      if (role === undefined)
        throw new RpcError('P2P_RPC_OVERLOADED', `The role of ${nodeId} is not known yet. Try again later`)
      if (role !== 'coordinator') return
      const mirrored = lines.flatMap(({ seq, copy: entry }) => {
        const { data } = MIRRORED.safeParse(entry)
        return data ? { ...data, seq } : []
      })
      if (mirrored.length < lines.length) {
        log.warning('Ignored malformed events or audit records', {
          node: nodeId,
          count: lines.length - mirrored.length,
        })
      }
      // The late lines of a former leader are still history, but its states are out of date.
      const isCurrent = (leaderOf(membership)?.record.nodeId ?? nodeId) === nodeId
      const changes = mirrored
        .filter(({ event, states }) => event ?? states)
        .map(({ seq, event, states = [] }) => ({
          seq,
          event: event as NewTimelineEvent | undefined,
          states: isCurrent ? states : [],
        }))
      await Promise.all([
        timeline.addMirrored(`${nodeId}/${epoch}`, changes),
        audit.mirrors.add(
          nodeId,
          mirrored.flatMap((entry) => entry.audit ?? []),
        ),
      ])
    },
  }
}
