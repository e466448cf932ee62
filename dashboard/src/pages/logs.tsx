import { useDebouncedValue } from '@mantine/hooks'
import { useSearch } from '@tanstack/react-router'
import { useCallback, useMemo, useState } from 'react'
import type { ApiLogLine } from '../../../src/api/types.ts'
import { LogAround } from '../components/logs/log-around.tsx'
import { LogDetail } from '../components/logs/log-detail.tsx'
import { LogFilters, TimeField } from '../components/logs/log-filters.tsx'
import { LogLive } from '../components/logs/log-live.tsx'
import { useSearchParams, useFields } from '../live/search-params.ts'
import { type LogFilter, type LogSearch, NO_FILTER } from '../live/log-filter.ts'

const TYPING_MS = 200

function filterOf(search: LogSearch): LogFilter {
  const { node = '', level = '', logger = '', service = '', host = '', search: words = '', trace = '' } = search
  return { nodeId: node, level, logger, service, host, search: words, traceId: trace }
}

/** Logs page: a live tail or the lines around a point in time. @param services limits it to those of a project */
export function LogsPage({ services }: { services?: readonly string[] }) {
  const search: LogSearch = useSearch({ strict: false })
  const [, changeAddress] = useSearchParams()
  const [filter, change] = useFields(filterOf(search), ({ nodeId: node, traceId: trace, ...rest }) =>
    changeAddress({ ...rest, node, trace }),
  )
  const [selected, setSelected] = useState<ApiLogLine>()
  const [debouncedFilter] = useDebouncedValue(filter, TYPING_MS)
  const allServices = services?.join(',') ?? ''
  const onMoment = (at: string | undefined): void => void changeAddress({ at }, true)
  const shown = {
    filters: (
      <>
        <TimeField key={search.at} at={search.at} onChange={onMoment} />
        <LogFilters only={services} filter={filter} onChange={change} />
      </>
    ),
    filter: useMemo(
      () => ({ ...debouncedFilter, service: debouncedFilter.service || allServices }),
      [debouncedFilter, allServices],
    ),
    selected,
    onSelect: useCallback((line: ApiLogLine) => setSelected((known) => (known === line ? undefined : line)), []),
  }
  return (
    <div className="page-full">
      {search.at === undefined ? <LogLive {...shown} /> : <LogAround {...shown} at={search.at} onMoment={onMoment} />}
      {selected && (
        <LogDetail
          line={selected}
          onClose={() => setSelected(undefined)}
          onTrace={(traceId) => change({ ...NO_FILTER, traceId })}
        />
      )}
    </div>
  )
}
