import { useState } from 'react'
import type { WhyAnswer } from '../../../../src/api/types.ts'
import { StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { timeOfDay } from '../format.ts'
import { reasonSentence } from './reason.ts'
import { TimelineRows } from './timeline.tsx'
import { For } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { Advice } from './advice.tsx'

/** Opens the full explanation: the cause, the preceding events, and recent warnings and errors. */
export function WhyButton({ why }: { why: WhyAnswer | undefined }) {
  const [isOpen, setOpen] = useState(false)
  return (
    <>
      <StyledButton onClick={() => setOpen(true)}>Why?</StyledButton>
      <Dialog title="Why?" isWide isOpen={isOpen} onClose={() => setOpen(false)}>
        {why ? <Explanation why={why} /> : <p className="muted">Loading…</p>}
      </Dialog>
    </>
  )
}

function Explanation({ why }: { why: WhyAnswer }) {
  const { summary, cause, before, logs, state, remedy = '' } = why
  return (
    <div className="form">
      <p className="wrap">{escapeInvisible(summary)}</p>
      {cause && (
        <div>
          <h3>
            {state === 'well' ? 'Last problem' : 'Reason'}{' '}
            {cause.since !== undefined && (
              <span className="muted small">
                <For since={cause.since} />
              </span>
            )}
          </h3>
          <p className="wrap">{escapeInvisible(reasonSentence(cause.text))}</p>
          {remedy !== '' && (
            <p className="wrap">
              <Advice text={remedy} />
            </p>
          )}
        </div>
      )}
      {before.length > 0 && (
        <div>
          <h3>{cause ? 'Preceding events' : 'Recent events'}</h3>
          <TimelineRows events={before} />
        </div>
      )}
      {logs.length > 0 && (
        <div>
          <h3>Recent warnings and errors</h3>
          <div className="words">
            {logs.map((line) => (
              <p key={`${line.timestamp}${line.message}`}>
                <span className="muted">
                  {timeOfDay(line.timestamp)} {escapeInvisible(line.node_id)}
                </span>{' '}
                {escapeInvisible(line.message)}
              </p>
            ))}
          </div>
        </div>
      )}
    </div>
  )
}
