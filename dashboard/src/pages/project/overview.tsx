import { Link } from '@tanstack/react-router'
import { WorstProblem } from '../../components/alerts/worst-problem.tsx'
import { Empty } from '../../components/empty.tsx'
import { LatestOperation } from '../../components/operation-progress.tsx'
import { AppMap } from '../../components/projects/app-map.tsx'
import { Deploys } from '../../components/projects/deploys.tsx'
import { Proposals } from '../../components/projects/proposals.tsx'
import { Previews } from '../../components/projects/previews.tsx'
import { ProjectActions } from '../../components/projects/project-actions.tsx'
import { ProjectLimits } from '../../components/projects/project-limits.tsx'
import { ProjectLoss } from '../../components/projects/project-loss.tsx'
import { ProjectUpdates } from '../../components/projects/project-updates.tsx'
import { ProjectRepository } from '../../components/repositories/project-repository.tsx'
import { Section } from '../../components/section.tsx'
import { FlowMap } from '../../components/traces/flow-map.tsx'
import { useOpenProject } from '../../live/use-open-project.ts'
import { MissingReleaseCommands } from '../../components/projects/missing-release-commands.tsx'

export function OverviewTab() {
  const { project, services, environments, isOperator } = useOpenProject()
  const { name, repository, problems } = project
  return (
    <>
      {/* For those who may read the repository, the sections below show its problem with the buttons that fix it. */}
      <WorstProblem problems={problems.filter(({ cause }) => cause !== 'repository' || !repository)} />
      <div className="page">
        <MissingReleaseCommands />
        {repository?.stored_file?.is_approved === false && (
          <p>
            <Link className="button button-main" to="/new" search={{ project: name }}>
              Review the proposed file
            </Link>
          </p>
        )}
        {repository?.state === 'unreachable' && <ProjectRepository project={project} environments={environments} />}
        <LatestOperation scope="project" subject={name} skipsDeploys />
        <Proposals />
        <Section
          title="Latest deploy"
          actions={
            <Link className="link" to="/projects/$project/deploys" params={{ project: name }}>
              View all
            </Link>
          }
        >
          <Deploys isLatestOnly />
        </Section>
        <Section
          title="App"
          actions={
            isOperator &&
            services.length > 0 && (
              <span className="addresses">
                <ProjectActions project={project} services={services} />
              </span>
            )
          }
        >
          {project.services.length > 0 ? (
            <AppMap />
          ) : (
            <Empty title="No services">Any volumes and secrets are kept for the next deploy.</Empty>
          )}
          {!project.preview && project.services.length > 0 && <ProjectLoss project={name} />}
        </Section>
        {project.services.length > 0 && <FlowMap needsCalls />}
        {!project.preview && project.services.length > 0 && <ProjectLimits project={name} />}
        {!project.preview && project.services.length > 0 && <ProjectUpdates />}
        <Previews project={project} />
      </div>
    </>
  )
}
