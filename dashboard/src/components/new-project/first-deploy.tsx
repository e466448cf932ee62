import { Button } from '@mantine/core'
import { Link } from '@tanstack/react-router'
import { adviceFor, pageFailure } from '../../../../src/base/services/pages.ts'
import { awaitsChecks } from '../../../../src/pushes/contract/push-text.ts'
import { call } from '../../api/http.ts'
import { asksForVariables } from '../../live/new-project.ts'
import { useDeployments } from '../../live/use-deployments.ts'
import { useOwns } from '../../live/use-rights.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { isInProgress, type Repository } from '../../live/use-repositories.ts'
import { useVariables } from '../../live/use-variables.ts'
import { Comparison } from '../comparison.tsx'
import { ErrorMessage } from '../empty.tsx'
import { HostLinks } from '../hosts/host-links.tsx'
import { ProjectFile } from '../project-file/project-file.tsx'
import { useRepositoryChange } from '../project-file/use-stored-file.ts'
import { SshKeys } from '../repositories/forge-settings.tsx'
import { DisconnectButton } from '../repositories/project-repository.tsx'
import { PushActions } from '../repositories/push-actions.tsx'
import { PushLogDetails, PushState } from '../repositories/push.tsx'
import { Section } from '../section.tsx'
import { State } from '../state.tsx'
import { VariableList } from '../variables/variable-list.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Follows a new project from its repository or template to its address. */
export function FirstDeploy({ project, repository }: { project: ShownProject; repository: Repository }) {
  const { name, error, last_push: push, stored_file: stored } = repository
  const checking = useRepositoryChange(() => call('POST /api/repos/{name}/deploy', { params: { name }, body: {} }))
  const isDeployed = push?.state === 'succeeded'
  // A wrong URL or name can only be corrected by starting again.
  const disconnect = useOwns({ project: name }) && !stored && !isDeployed && (
    <DisconnectButton repository={repository} />
  )
  // A first deploy succeeds even if its page fails.
  const failures = (useDeployments(isDeployed).data ?? []).flatMap(({ deployment, pages }) => {
    const failure = deployment.project === name && pageFailure(pages)
    return failure ? [failure, adviceFor(failure, pages?.hints ?? [])].filter(Boolean).join('. ') : []
  })
  const params = { project: name }
  if (error !== undefined && !push)
    return (
      <Section title="Give the cluster access" actions={disconnect}>
        <div className="form wrap">
          <SshKeys repository={repository} />
          <ErrorMessage>{escapeInvisible(error)}</ErrorMessage>
          <div className="form-row">
            <Button loading={checking.isPending} onClick={() => checking.mutate()}>
              Check again
            </Button>
          </div>
        </div>
      </Section>
    )
  if (!push) return <State word="reading the repository" tone="busy" />
  return (
    <>
      {isDeployed && (
        <Section title="Address">
          <div className="form">
            {failures.map((text) => (
              <ErrorMessage key={text}>Not working: {escapeInvisible(text)}</ErrorMessage>
            ))}
            <p className="addresses">
              <HostLinks names={project.hosts} />
              <Link className="link" to="/projects/$project/domains" params={params}>
                Add a domain
              </Link>
              {failures.length > 0 && (
                <>
                  <Link className="link" to="/projects/$project/logs" params={params}>
                    App logs
                  </Link>
                  <Link className="link" to="/projects/$project/variables" params={params}>
                    Set variables
                  </Link>
                </>
              )}
            </p>
            <div className="form-row">
              <Button renderRoot={(props) => <Link to="/projects/$project" params={params} {...props} />}>
                Open project
              </Button>
            </div>
          </div>
        </Section>
      )}
      {!push.is_draft && (
        <Section title="First deploy" actions={disconnect}>
          <div className="form">
            <PushState push={push} siteFails={isDeployed && failures.length > 0}>
              {(!isInProgress(push) || awaitsChecks(push)) && <PushActions hasLog={false} name={name} push={push} />}
            </PushState>
            <Comparison rows={push.comparison} />
            <PushLogDetails name={name} push={push} />
          </div>
        </Section>
      )}
      {(stored?.has_draft || failures.length > 0 || push.state === 'failed') && (
        <ProjectFile project={project} showsPush={false} />
      )}
      {asksForVariables(repository, project.services) && <FirstVariables project={project} />}
    </>
  )
}

function FirstVariables({ project }: { project: ShownProject }) {
  const query = useVariables(project.name)
  const intro = 'If the app needs other variables, add them before you deploy it.'
  return <VariableList project={project} rows={query.data?.variables ?? []} query={query} intro={intro} />
}
