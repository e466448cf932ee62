import { PageHeader } from '../components/page-header.tsx'
import { TraceList } from '../components/traces/trace-list.tsx'

export function TracesPage() {
  return (
    <>
      <PageHeader title="Traces" />
      <div className="page">
        <TraceList />
      </div>
    </>
  )
}
