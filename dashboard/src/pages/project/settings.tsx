import { Targets } from '../../components/alerts/targets.tsx'
import { ProjectFile } from '../../components/project-file/project-file.tsx'
import { DeleteProjectButton } from '../../components/projects/delete-project.tsx'
import { Members } from '../../components/projects/members.tsx'
import { RemoveProjectButton } from '../../components/projects/project-actions.tsx'
import { ProjectLink } from '../../components/projects/project-link.tsx'
import { ProjectRepository } from '../../components/repositories/project-repository.tsx'
import { Facts, Section } from '../../components/section.tsx'
import { escapeInvisible } from '../../components/visible-text.ts'
import { useAlerts } from '../../live/use-alerts.ts'
import { useOwns } from '../../live/use-rights.ts'
import { useOpenProject } from '../../live/use-open-project.ts'

export function SettingsTab() {
  const { project, environments } = useOpenProject()
  const { name, preview, source, file, services } = project
  const isOwner = useOwns({ project: name })
  const targets = useAlerts()?.targets.filter((target) => target.project === name)
  if (preview) {
    return (
      <div className="page">
        <Facts facts={[['Has the repository and members of', <ProjectLink project={preview.project} />]]} />
      </div>
    )
  }
  return (
    <div className="page page-divided">
      {file !== undefined && (
        <Facts
          facts={[['Deployed from', escapeInvisible([source?.remote, source?.path, file].filter(Boolean).join('/'))]]}
        />
      )}
      <ProjectRepository project={project} environments={environments} />
      <ProjectFile project={project} />
      {targets && <Targets project={name} targets={targets} mayTest={isOwner} mayChange={isOwner} />}
      {isOwner ? (
        <Members project={name} />
      ) : (
        <p className="muted">Only the project's owner or an admin can invite or remove members.</p>
      )}
      {isOwner && services.length > 0 && (
        <Section title="Remove the project" actions={<RemoveProjectButton project={project} />}>
          <p className="muted">Its services and domains are removed. Its volumes and secrets are kept.</p>
        </Section>
      )}
      {isOwner && (
        <Section title="Delete the project" actions={<DeleteProjectButton project={name} />}>
          <p className="muted">Its data and secrets are deleted too, and its name becomes free.</p>
        </Section>
      )}
    </div>
  )
}
