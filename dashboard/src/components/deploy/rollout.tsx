import { UNVERSIONED } from '../../../../src/bundles/contract/artifact.ts'
import type { ApiRollout } from '../../../../src/api/types.ts'
import { State } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

const TONES: Record<string, Tone> = {
  running: 'busy',
  starting: 'busy',
  succeeded: 'ok',
  'rolled-back': 'warn',
  failed: 'bad',
  superseded: 'off',
  done: 'ok',
  returned: 'bad',
}
const WORDS: Record<string, string> = { running: 'deploying', 'rolled-back': 'rolled back', superseded: 'replaced' }

/** The state or outcome of a rollout. */
export function RolloutState({ state }: { state: string }) {
  return <State word={WORDS[state] ?? state} tone={TONES[state] ?? 'off'} />
}

/** Progress of a running or failed rollout, overall and per node. */
export function RolloutProgress({ rollout, what }: { rollout: ApiRollout; what: string }) {
  const { state, to_version: version, from_version: earlier, done, wanted, nodes, reason, started_at_ms: at } = rollout
  const isRunning = state === 'running'
  const to = version === UNVERSIONED ? '' : version
  const from = earlier === version || earlier === UNVERSIONED ? undefined : earlier
  return (
    <div className="rollout" role="status">
      <div className="rollout-head">
        <b>
          {isRunning ? 'Deploying' : 'Failed to deploy'} {what} {escapeInvisible(to)}
        </b>
        <span className="muted small">
          {from !== undefined && `from ${escapeInvisible(from)}`}
          {at !== undefined && (
            <>
              {from !== undefined && ', '}
              started <Ago at={at} />
            </>
          )}
        </span>
        <span className="push">
          {done} of {wanted} updated and healthy
        </span>
      </div>
      {isRunning && <progress value={done} max={Math.max(1, wanted)} aria-label={`Rollout of ${what}`} />}
      {reason !== undefined && <p className={isRunning ? 'muted wrap' : 'bad wrap'}>{escapeInvisible(reason)}</p>}
      {nodes.length > 0 && (
        <ul className="rollout-nodes">
          {nodes.map(({ node_id: node, state: nodeState, reason: why }) => (
            <li key={node} title={why}>
              <span className="muted">{escapeInvisible(node)}</span>{' '}
              <State word={nodeState} tone={TONES[nodeState] ?? 'off'} />
            </li>
          ))}
        </ul>
      )}
    </div>
  )
}
