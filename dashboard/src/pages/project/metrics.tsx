import { NativeSelect } from '@mantine/core'
import { HostRoutes } from '../../components/hosts/host-routes.tsx'
import { HostGraphs } from '../../components/hosts/host-view.tsx'
import { ProjectServices } from '../../components/projects/project-services.tsx'
import { Section } from '../../components/section.tsx'
import { ServiceGraphs } from '../../components/services/service-graphs.tsx'
import { useSearchParams } from '../../live/search-params.ts'
import { useOpenProject } from '../../live/use-open-project.ts'

export function MetricsTab() {
  const { services, sites } = useOpenProject()
  const [search, change] = useSearchParams()
  const site = sites.find(({ host }) => host === search['host']) ?? sites[0]
  const service = services.find(({ name }) => name === (search['service'] ?? site?.service)) ?? services[0]
  const choice = (label: string, key: string, value: string, names: string[]) =>
    names.length > 1 ? (
      <NativeSelect
        aria-label={label}
        value={value}
        data={names}
        onChange={(event) => void change({ [key]: event.currentTarget.value })}
      />
    ) : (
      <span className="muted">{value}</span>
    )
  return (
    <div className="page">
      {site && (
        <Section
          title="Requests"
          actions={choice(
            'Domain',
            'host',
            site.host,
            sites.map(({ host }) => host),
          )}
        >
          <div className="stack" key={site.host}>
            <HostGraphs host={site} />
            <HostRoutes host={site.host} />
          </div>
        </Section>
      )}
      <ProjectServices services={services} />
      {service && (
        <Section
          title="Resources"
          actions={choice(
            'Service',
            'service',
            service.name,
            services.map(({ name }) => name),
          )}
        >
          <ServiceGraphs key={service.name} name={service.name} shown={service} />
        </Section>
      )}
    </div>
  )
}
