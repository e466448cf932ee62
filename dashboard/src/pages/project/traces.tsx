import { Empty } from '../../components/empty.tsx'
import { FlowMap } from '../../components/traces/flow-map.tsx'
import { TraceList } from '../../components/traces/trace-list.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'

export function TracesTab() {
  const { services } = useOpenProject().project
  return (
    <div className="page">
      {services.length === 0 ? (
        <Empty title="No services" />
      ) : (
        <>
          <FlowMap />
          <TraceList service={services.join()} />
        </>
      )}
    </div>
  )
}
