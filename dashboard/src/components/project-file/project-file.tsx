import { call } from '../../api/http.ts'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'
import type { ShownProject } from '../../live/use-projects.ts'
import { ConfirmButton } from '../confirm-button.tsx'
import { PushActions } from '../repositories/push-actions.tsx'
import { PushState } from '../repositories/push.tsx'
import { Section } from '../section.tsx'
import { FileEditor } from './file-editor.tsx'
import { useRepositoryChange } from './use-stored-file.ts'

/** The project file that the cluster stores. Renders nothing if it stores none. @param showsPush unless the page shows the last deploy already */
export function ProjectFile({
  project: { name, repository, services },
  showsPush = repository?.url === '',
}: {
  project: ShownProject
  showsPush?: boolean
}) {
  const isAdmin = hasRole(useLive().session.me, 'admin')
  const removing = useRepositoryChange(() => call('DELETE /api/repos/{name}', { params: { name } }))
  if (!repository?.stored_file) return null
  const { url, last_push: push } = repository
  const isProposed = url !== '' && !repository.stored_file.is_approved
  const place = `Stored in the cluster${url === '' ? '' : ' until the repository has its own'}`
  return (
    <Section
      title={isProposed ? 'Proposed services' : 'Project file'}
      note={isProposed ? 'Nothing runs until you deploy them' : place}
      actions={
        isAdmin &&
        services.length === 0 && (
          <ConfirmButton
            text="Delete project…"
            title={`Delete ${name}`}
            appearance="link"
            isDangerous
            perform={() => removing.mutateAsync()}
          >
            Its stored file is deleted{url === '' ? '' : ', and its repository is disconnected'}. Secrets and data are
            kept.
          </ConfirmButton>
        )
      }
    >
      <div className="form">
        <FileEditor key={name} repository={repository} />
        {showsPush && push && !push.is_draft && (
          <PushState push={push}>
            <PushActions name={name} push={push} />
          </PushState>
        )}
      </div>
    </Section>
  )
}
