import { Button, NativeSelect, TextInput } from '@mantine/core'
import { useState } from 'react'
import type { LogLevel } from '../../../../src/api/types.ts'
import { LOG_LEVELS, type LogFilter } from '../../live/log-filter.ts'
import { parseTime } from '../../live/parse-time.ts'
import { useCluster } from '../../live/use-live.ts'
import { dateTime } from '../format.ts'
import { escapeInvisible } from '../visible-text.ts'

const MINUTE_MS = 60_000

/** Input field for jumping to a time in the logs. */
export function TimeField({ at, onChange }: { at: string | undefined; onChange: (at: string) => void }) {
  const shown = at === undefined ? '' : dateTime(at)
  const [typed, setTyped] = useState<string>()
  const [isWrong, setWrong] = useState(false)
  const apply = (): void => {
    if (typed === undefined || typed.trim() === '') return
    const timeMs = parseTime(typed, Date.now())
    setWrong(timeMs === undefined)
    if (timeMs === undefined) return
    setTyped(undefined)
    onChange(new Date(timeMs).toISOString())
  }
  const move = (minutes: number): void => onChange(new Date(Date.parse(at ?? '') + minutes * MINUTE_MS).toISOString())
  return (
    <>
      <TextInput
        className="moment-field"
        aria-label="Time"
        placeholder="yesterday 22:00"
        value={typed ?? shown}
        error={isWrong && 'Invalid time. Use 03:06 or 2026-11-12 03:06:12'}
        onChange={(event) => setTyped(event.currentTarget.value)}
        onKeyDown={(event) => event.key === 'Enter' && apply()}
        onBlur={apply}
      />
      {at !== undefined && (
        <>
          <Button variant="default" onClick={() => move(-1)}>
            −1 min
          </Button>
          <Button variant="default" onClick={() => move(1)}>
            +1 min
          </Button>
        </>
      )}
    </>
  )
}

/** Controls for the log filter. @param only the services to offer, instead of everything that logs */
export function LogFilters(props: {
  filter: LogFilter
  only: readonly string[] | undefined
  onChange: (part: Partial<LogFilter>) => void
}) {
  const { filter, only, onChange } = props
  const nodes = useCluster((view) => view.nodes)
  const services = useCluster((view) => view.services)
  const loggers = useCluster((view) => view.loggers).filter((logger) => !logger.startsWith('Service.'))
  const chosen =
    filter.service === '' ? (filter.logger === '' ? '' : `logger ${filter.logger}`) : `service ${filter.service}`
  const names = [
    ...new Set([...(only ?? services.map(({ name }) => name)), ...(filter.service === '' ? [] : [filter.service])]),
  ]
  const others = [...new Set([...loggers, ...(filter.logger === '' ? [] : [filter.logger])])].sort()
  return (
    <>
      <TextInput
        className="search"
        type="search"
        aria-label="Search"
        placeholder="Search messages and fields"
        value={filter.search}
        onChange={(event) => onChange({ search: event.currentTarget.value })}
      />
      <NativeSelect
        aria-label="Service"
        value={chosen}
        onChange={(event) => {
          const [kind, ...name] = event.currentTarget.value.split(' ')
          onChange({
            service: kind === 'service' ? name.join(' ') : '',
            logger: kind === 'logger' ? name.join(' ') : '',
          })
        }}
        data={[
          { value: '', label: 'All services' },
          {
            group: 'Services',
            items: names.map((name) => ({
              value: `service ${name}`,
              label: escapeInvisible(name.replaceAll(',', ', ')),
            })),
          },
          ...(only
            ? []
            : [
                {
                  group: 'P2P Core components',
                  items: others.map((name) => ({ value: `logger ${name}`, label: escapeInvisible(name) })),
                },
              ]),
        ]}
      />
      <NativeSelect
        aria-label="Node"
        value={filter.nodeId}
        onChange={(event) => onChange({ nodeId: event.currentTarget.value })}
        data={[{ value: '', label: 'All nodes' }, ...nodes.map(({ node_id }) => ({ value: node_id, label: node_id }))]}
      />
      <NativeSelect
        aria-label="Level"
        value={filter.level}
        onChange={(event) => onChange({ level: event.currentTarget.value as LogLevel | '' })}
        data={[
          { value: '', label: 'All levels' },
          ...LOG_LEVELS.slice(1).map((level) => ({ value: level, label: `${level} and above` })),
        ]}
      />
      {filter.host !== '' && (
        <Button variant="default" onClick={() => onChange({ host: '' })} title="Clear host filter">
          {escapeInvisible(filter.host)} ×
        </Button>
      )}
      {filter.traceId !== '' && (
        <Button variant="default" onClick={() => onChange({ traceId: '' })} title="Clear trace filter">
          Trace {filter.traceId.slice(0, 8)}… ×
        </Button>
      )}
    </>
  )
}
