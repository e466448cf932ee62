import { Button } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import { useState } from 'react'
import type { NodeLoss } from '../../../../src/machines/contract/node-check.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { formatCount } from '../format.ts'
import { Section } from '../section.tsx'
import { Mark } from '../state.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'
import { useSeesCluster } from '../../live/use-rights.ts'

const EVERY_MS = 20_000
const SHOWN_MAX = 12
const WORST_FIRST: readonly Tone[] = ['bad', 'warn', 'ok']

/** Draws each machine as a box with what its loss would take along, worst first. */
export function NodeLosses() {
  const [showsAll, setShowsAll] = useState(false)
  const { data, isError } = useQuery({
    queryKey: ['node-check'],
    queryFn: ({ signal }) => call('GET /api/node-check', { signal }),
    enabled: useSeesCluster(),
    refetchInterval: pollEvery(EVERY_MS),
  })
  if (!data && !isError) return null
  const rank = (loss: NodeLoss): number => WORST_FIRST.indexOf(toneOf(loss))
  const losses = isError ? [] : data.nodes.toSorted((a, b) => rank(a) - rank(b))
  const critical = losses.filter((loss) => toneOf(loss) === 'bad').length
  const summary =
    critical > 0
      ? `You would have to act for ${critical} of ${formatCount(losses.length, 'machine')}`
      : 'Any one machine may fail'
  return (
    <Section
      title="If a machine is lost"
      note={isError ? 'No prediction is available now' : summary}
      actions={
        !showsAll && losses.length > SHOWN_MAX ? (
          <Button variant="default" onClick={() => setShowsAll(true)}>
            Show all {losses.length}
          </Button>
        ) : undefined
      }
    >
      <div className="losses">
        {(showsAll ? losses : losses.slice(0, SHOWN_MAX)).map((loss) => (
          <Machine key={loss.node_id} loss={loss} />
        ))}
      </div>
    </Section>
  )
}

function toneOf(loss: NodeLoss): Tone {
  if (loss.loses_control || loss.stays_down.length + loss.data_at_risk.length > 0) return 'bad'
  return loss.pauses.length + loss.causes.length > 0 ? 'warn' : 'ok'
}

function Machine({ loss }: { loss: NodeLoss }) {
  const { node_id: nodeId, causes, fixes } = loss
  const tone = toneOf(loss)
  return (
    <article className="loss" aria-label={`Without ${nodeId}`}>
      <h3>
        <Mark tone={tone} /> Without {nodeId} {loss.is_offline && <span className="bad">(offline now)</span>}
      </h3>
      {tone !== 'bad' && <p className="muted">Nothing stays down, and no data is at risk.</p>}
      <Services title="Down until you act" tone="bad" names={loss.stays_down} />
      <Services title="Missing a dependency" tone="warn" names={loss.affected} />
      <Services title="Pauses up to 30 s" tone="muted" names={loss.pauses} />
      <Sentences title="Data at risk" texts={loss.data_at_risk.map(({ text }) => text)} />
      <Sentences title="Visitors" texts={loss.visitors ?? []} />
      <Sentences title="Why" texts={causes} />
      <Sentences title="To fix it" texts={fixes} />
    </article>
  )
}

function Services({ title, tone, names }: { title: string; tone: string; names: string[] }) {
  if (names.length === 0) return null
  return (
    <>
      <h4>{title}</h4>
      <ul className="loss-services">
        {names.map((name) => (
          <li key={name} className={tone}>
            <Link to="/services/$service" params={{ service: name }}>
              {name}
            </Link>
          </li>
        ))}
      </ul>
    </>
  )
}

function Sentences({ title, texts }: { title: string; texts: string[] }) {
  if (texts.length === 0) return null
  return (
    <>
      <h4>{title}</h4>
      <ul>
        {texts.map((text) => {
          const [sentence, command] = escapeInvisible(text).split(/(?<=: )(?=p2p )/)
          return (
            <li key={text}>
              {sentence}
              {command && <code>{command}</code>}
            </li>
          )
        })}
      </ul>
    </>
  )
}
