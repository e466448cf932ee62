import { useQueryClient } from '@tanstack/react-query'
import { useNavigate, useSearch } from '@tanstack/react-router'
import { useState } from 'react'
import { hasRole } from '../api/session.ts'
import { Empty } from '../components/empty.tsx'
import { CreateProject } from '../components/new-project/create-project.tsx'
import { FirstDeploy } from '../components/new-project/first-deploy.tsx'
import { PageHeader } from '../components/page-header.tsx'
import {
  ConnectButton,
  type Connected,
  ConnectionNotes,
  RepositoryForm,
} from '../components/repositories/connect-button.tsx'
import { Section } from '../components/section.tsx'
import { GeneratedPasswords } from '../components/templates/generated-passwords.tsx'
import type { CreatedProject } from '../components/templates/template-form.tsx'
import { TemplatePicker } from '../components/templates/template-picker.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { useLive } from '../live/use-live.ts'
import { useShownProjects } from '../live/use-projects.ts'

const CRUMB = { to: '/projects', text: 'Projects' } as const

/** Asks where a project comes from. With `?project=NAME`, follows its first deploy. */
export function NewProjectPage() {
  const { project: name, template } = useSearch({ from: '/new' })
  const { me } = useLive().session
  const isAdmin = hasRole(me, 'admin')
  const navigate = useNavigate()
  const queries = useQueryClient()
  const { projects, ...query } = useShownProjects()
  const [connected, setConnected] = useState<Connected>()
  const [created, setCreated] = useState<CreatedProject>()
  const takenNames = projects.map((each) => each.name)
  const project = projects.find((each) => each.name === name)
  const follow = async (result: Connected | CreatedProject): Promise<void> => {
    const isRepository = 'repository' in result
    if (isRepository) setConnected(result)
    else setCreated(result)
    await queries.invalidateQueries({ queryKey: ['repositories'] })
    await navigate({ to: '/new', search: { project: isRepository ? result.repository.name : result.project } })
  }
  if (project?.repository) {
    const { repository } = project
    return (
      <>
        <PageHeader
          title={`New project ${project.name}`}
          crumb={CRUMB}
          lead={
            repository.url !== '' && (
              <span className="wrap">
                From {escapeInvisible(`${repository.branch} of ${repository.url}`)}{' '}
                <ConnectButton repository={repository} appearance="link" />
              </span>
            )
          }
        />
        <div className="page">
          {created?.project === project.name && (
            <GeneratedPasswords created={created} isDraft={repository.stored_file?.has_draft === true} />
          )}
          <FirstDeploy project={project} repository={repository} />
          {connected?.repository.name === project.name && (
            <Section title="Later pushes">
              <div className="form wrap">
                <ConnectionNotes connected={connected} />
              </div>
            </Section>
          )}
        </div>
      </>
    )
  }
  return (
    <>
      <PageHeader title="New project" crumb={CRUMB} />
      <div className="page">
        {isAdmin && !(name !== undefined && query.isPending) ? (
          <>
            <Section title="From a git repository">
              <div className="new-repository">
                <RepositoryForm takenNames={takenNames} onConnected={follow} />
              </div>
            </Section>
            <TemplatePicker preselected={template} takenNames={takenNames} onCreated={follow} />
          </>
        ) : name !== undefined && me.owns?.includes(name) ? (
          <Section title={`You own ${name}`} note="Connect its repository, or run p2p deploy in its folder">
            <div className="new-repository">
              <RepositoryForm suggested={{ project: name }} takenNames={takenNames} onConnected={follow} />
            </div>
          </Section>
        ) : me.creates ? (
          <CreateProject />
        ) : (
          <Empty title="Only an admin can create a project here" query={query}>
            Ask one, or run <code>p2p deploy</code> in your app's folder.
          </Empty>
        )}
      </div>
    </>
  )
}
