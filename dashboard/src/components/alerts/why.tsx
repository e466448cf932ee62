import { useState } from 'react'
import type { WhyAnswer } from '../../../../src/api/types.ts'
import { StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { timeOfDay } from '../format.ts'
import { TimelineRows } from './timeline.tsx'
import { For } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { otherProblems, partsOf, partsOfAnswer } from '../../../../src/telemetry/contract/problem-parts.ts'
import { ProblemParts } from './problem-parts.tsx'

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
  const { summary, cause, before, logs, state } = why
  return (
    <div className="form">
      <p className="wrap">{escapeInvisible(summary)}</p>
      {cause && (
        <div>
          <h3>
            {state === 'well' ? 'Last problem' : 'Problem'}{' '}
            {cause.since !== undefined && (
              <span className="muted small">
                <For since={cause.since} />
              </span>
            )}
          </h3>
          <ProblemParts parts={partsOfAnswer(why)} />
        </div>
      )}
      {otherProblems([why]).map((problem) => (
        <div key={problem.id}>
          <h3>{escapeInvisible(problem.title)}</h3>
          <ProblemParts parts={partsOf(problem)} />
        </div>
      ))}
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
