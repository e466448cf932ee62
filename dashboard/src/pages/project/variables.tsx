import { getRouteApi } from '@tanstack/react-router'
import { LatestOperation } from '../../components/operation-progress.tsx'
import { ProjectSecrets } from '../../components/projects/project-secrets.tsx'
import { Segments } from '../../components/segments.tsx'
import { VariableList } from '../../components/variables/variable-list.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'
import { useLatestOperation } from '../../live/use-operations.ts'
import { usePreviews } from '../../live/use-projects.ts'
import { useVariables } from '../../live/use-variables.ts'

const route = getRouteApi('/projects/$project/variables')

export function VariablesTab() {
  const { project, isOperator } = useOpenProject()
  const { service = '' } = route.useSearch()
  const navigate = route.useNavigate()
  const query = useVariables(project.name)
  const { variables = [], for_previews: shared = [] } = query.data ?? {}
  const { kind, state } = useLatestOperation('project', project.name) ?? {}
  const hasPreviews = usePreviews().data?.settings.some((each) => each.project === project.name)
  const services = [...new Set([service, ...variables.flatMap((each) => each.services)])].filter(Boolean).sort()
  return (
    <div className="page">
      {((kind === 'variables' && state !== 'succeeded') || kind === 'secret') && (
        <LatestOperation scope="project" subject={project.name} />
      )}
      <VariableList
        project={project}
        rows={variables}
        query={query}
        service={service}
        intro="Project variables reach every service except databases, and outlive deploys and rollbacks. If the file sets the same name, the file wins."
      >
        {services.length > 1 && (
          <Segments
            label="Service"
            options={['', ...services].map((value) => ({ value, text: value || 'All services' }))}
            value={service}
            onChange={(value) => void navigate({ search: value ? { service: value } : {} })}
          />
        )}
      </VariableList>
      {(hasPreviews === true || shared.length > 0) && (
        <VariableList
          project={project}
          rows={shared}
          query={query}
          forPreviews
          intro="Every preview gets these instead of the project variables above."
        />
      )}
      {isOperator && !query.isPending && (
        <ProjectSecrets project={project} listed={[...variables, ...shared].flatMap(({ secret }) => secret ?? [])} />
      )}
    </div>
  )
}
