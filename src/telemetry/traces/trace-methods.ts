import { z } from 'zod'
import { method, requireService } from '../../service/index.ts'
import { TRACE_ID } from '../contract/trace-schemas.ts'
import { NODE_FLOW, NODE_FLOWS_MAX } from './node-flows.ts'
import { SPAN } from './span.ts'
import { SPANS_SENT_MAX, type TraceRecorder } from './trace-recorder.ts'

export const TRACES_SERVICE = 'log_collector'
export const KEPT_PER_CALL_MAX = 2_000

const SERVICE = z.string().max(128)
const SERVICES = z.array(SERVICE).optional()

export const NODE_SPANS = z.object({ spans: z.array(SPAN).max(SPANS_SENT_MAX) })
export const NODE_FLOWS = z.object({ flows: z.array(NODE_FLOW).max(NODE_FLOWS_MAX) })

/** The methods of `log_collector` through which coordinators reach a node's recent spans. */
export function traceMethods(recorder: TraceRecorder) {
  const internal = { public: true, callers: [] }
  return {
    keep_traces: method({
      ...internal,
      description: "Stores this node's spans of traces that have failed or been slow. Used by coordinators",
      params: z.object({ traces: z.array(z.tuple([TRACE_ID, SERVICE])).max(KEPT_PER_CALL_MAX) }),
      handler({ traces }, { caller }) {
        requireService(caller, `${TRACES_SERVICE}/keep_traces`, TRACES_SERVICE, 'coordinator')
        for (const [traceId, service] of traces) recorder.keep(traceId, service)
        return {}
      },
    }),
    get_spans: method({
      ...internal,
      description: "Returns a trace's spans from this node's memory. Used by coordinators",
      params: z.object({ trace_id: TRACE_ID, services: SERVICES }),
      handler({ trace_id: traceId, services }, { caller }) {
        requireService(caller, `${TRACES_SERVICE}/get_spans`, TRACES_SERVICE, 'coordinator')
        return { spans: recorder.spansOf(traceId, services) }
      },
    }),
    get_flows: method({
      ...internal,
      description: 'Returns which services have recently called which on this node. Used by coordinators',
      params: z.object({ services: SERVICES }),
      handler({ services }, { caller }) {
        requireService(caller, `${TRACES_SERVICE}/get_flows`, TRACES_SERVICE, 'coordinator')
        return { flows: recorder.flows(services) }
      },
    }),
  }
}
