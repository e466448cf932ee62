import { Fragment, type ReactNode } from 'react'
import type { ProblemParts as Parts } from '../../../../src/telemetry/contract/problem.ts'
import { labelledParts } from '../../../../src/telemetry/contract/problem-parts.ts'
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
                  {label === 'Cause' || label === 'Evidence' ? (
                    escapeInvisible(reasonSentence(line))
                  ) : (
                    <Advice text={line} />
                  )}
                </p>
              ))}
            </dd>
          </Fragment>
        ))}
      </dl>
    </>
  )
}
