import type { ApiLiveNode } from '../../../src/api/types.ts'
import type { Tone } from './tone.ts'

const TONES: Record<string, Tone> = {
  alive: 'ok',
  healthy: 'ok',
  running: 'ok',
  succeeded: 'ok',
  valid: 'ok',
  suspected: 'warn',
  starting: 'busy',
  stopping: 'warn',
  warning: 'warn',
  expiring: 'warn',
  draining: 'warn',
  'rolled-back': 'warn',
  dead: 'bad',
  lost: 'bad',
  restarting: 'bad',
  failing: 'bad',
  failed: 'bad',
  error: 'bad',
  expired: 'bad',
  refused: 'bad',
}

/** Returns the tone for a state reported by the node. Unknown states are neutral. */
export function toneOf(word: string): Tone {
  return TONES[word] ?? 'off'
}

/** Status icon: a disc, triangle, cross, ring or open ring. */
export function Mark({ tone }: { tone: Tone }) {
  return (
    <svg width="10" height="10" viewBox="0 0 10 10" className={tone === 'off' ? 'muted' : tone} aria-hidden>
      {tone === 'ok' && <circle cx="5" cy="5" r="4" fill="currentColor" />}
      {tone === 'warn' && <path d="M5 .8 9.6 9H.4z" fill="currentColor" />}
      {tone === 'bad' && <path d="M1.5 1.5l7 7M8.5 1.5l-7 7" stroke="currentColor" strokeWidth="2.2" />}
      {tone === 'off' && <circle cx="5" cy="5" r="3.4" fill="none" stroke="currentColor" strokeWidth="1.4" />}
      {tone === 'busy' && <path d="M5 1.2A3.8 3.8 0 1 1 1.2 5" fill="none" stroke="currentColor" strokeWidth="1.8" />}
    </svg>
  )
}

/** Status icon with a label. */
export function State({ word, tone = toneOf(word) }: { word: string; tone?: Tone }) {
  return (
    <span className="state">
      <Mark tone={tone} />
      {word}
    </span>
  )
}

/** A node's status and drain state. */
export function NodeState({ node: { status, drain } }: { node: Pick<ApiLiveNode, 'status' | 'drain'> }) {
  if (drain === undefined) return <State word={status} />
  return (
    <span className="states">
      <State word={status} />
      <State word={drain} />
    </span>
  )
}
