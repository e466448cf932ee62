import { Link } from '@tanstack/react-router'
import { Fragment, type ReactNode } from 'react'
import type { ProblemParts as Parts } from '../../../../src/telemetry/contract/problem.ts'
import { type LabelledPart, labelledParts } from '../../../../src/telemetry/contract/problem-parts.ts'
import { escapeInvisible } from '../visible-text.ts'
import { Advice } from './advice.tsx'
import { reasonSentence } from './reason.ts'

/** Shows what is wrong, and then the cause, the evidence and the next step beside their labels. */
export function ProblemParts({ parts }: { parts: Parts }): ReactNode {
  return (
    <>
      {parts.symptom && <p className="wrap">{escapeInvisible(reasonSentence(parts.symptom))}</p>}
      <dl className="facts parts">
        {labelledParts(parts).map(({ label, lines }) => (
          <Fragment key={label}>
            <dt>{label}</dt>
            <dd className={label === 'What to do' ? 'next-step' : undefined}>
              {lines.map((line) => (
                <p key={line}>
                  <PartLine label={label} line={line} traceId={parts.trace_id} />
                </p>
              ))}
            </dd>
          </Fragment>
        ))}
      </dl>
    </>
  )
}

function PartLine(props: { label: LabelledPart['label']; line: string; traceId: string | undefined }): ReactNode {
  const { label, line, traceId = '' } = props
  if (label === 'Cause' || label === 'Evidence') return escapeInvisible(reasonSentence(line))
  if (label !== 'Example') return <Advice text={line} />

  return (
    <Link className="link" to="/traces/$traceId" params={{ traceId }}>
      View a trace
    </Link>
  )
}
