import { Button } from '@mantine/core'
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query'
import { useState } from 'react'
import type { ApiHost } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { useShownProjects } from '../../live/use-projects.ts'
import { useMayChangeHost } from '../../live/use-rights.ts'
import { type ButtonStyle, StyledButton } from '../confirm-button.tsx'
import { Dialog } from '../dialog.tsx'
import { ErrorMessage } from '../empty.tsx'
import { StoredEdit } from '../project-file/file-addition.tsx'
import { usesStoredFile } from '../project-file/use-stored-file.ts'
import { HostChangeNote } from '../projects/project-note.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { HostComparison } from './host-comparison.tsx'

interface RemovalProps {
  host: ApiHost
  onDone: () => void
  onCancel: () => void
}

/** Renders nothing unless the user may change the host. */
export function RemoveHostButton(props: { host: ApiHost; appearance: ButtonStyle; onDone?: () => void }) {
  const { host, appearance, onDone } = props
  const queries = useQueryClient()
  const [isOpen, setOpen] = useState(false)
  if (!useMayChangeHost(host)) return null

  const close = (): void => setOpen(false)
  const finish = (): void => {
    close()
    void queries.invalidateQueries({ queryKey: ['hosts'] })
    onDone?.()
  }

  return (
    <>
      <StyledButton appearance={appearance} onClick={() => setOpen(true)}>
        Remove…
      </StyledButton>
      <Dialog title={`Remove ${escapeInvisible(host.host)}`} isWide isOpen={isOpen} onClose={close}>
        <Removal host={host} onDone={finish} onCancel={close} />
      </Dialog>
    </>
  )
}

/** A host in a stored file is removed there, because the next push would otherwise bring it back. */
function Removal(props: RemovalProps) {
  const { host, service = '' } = props.host
  const { projects, isPending } = useShownProjects()
  const { name, repository } = projects.find(({ services }) => services.includes(service)) ?? {}
  const { data: isListed, isLoading } = useQuery({
    queryKey: ['stored-host', name, host],
    queryFn: () => isInStoredFile(name ?? '', host),
    enabled: usesStoredFile(repository),
    staleTime: 'static',
    gcTime: 0,
  })

  if (isPending || isLoading) return <p className="muted">Computing changes…</p>
  if (!repository || !isListed) return <RouteRemoval {...props} project={name} />
  return <StoredEdit {...props} repository={repository} edit={(text, { removeHost }) => removeHost(text, host)} />
}

async function isInStoredFile(name: string, host: string): Promise<boolean> {
  const [{ approved }, { listsHost }] = await Promise.all([
    call('GET /api/repos/{name}/file', { params: { name } }),
    import('../project-file/additions.ts'),
  ])
  return listsHost(approved?.files[0]?.text ?? '', host)
}

function RouteRemoval({ host: { host }, project, onDone, onCancel }: RemovalProps & { project: string | undefined }) {
  const removing = useMutation({
    mutationFn: () => call('DELETE /api/hosts/{host}', { params: { host } }),
    onSuccess: onDone,
  })

  return (
    <div className="form">
      {project !== undefined && <HostComparison project={project} host={host} />}
      <p>Gateways stop routing requests for this host. The service keeps running.</p>
      <HostChangeNote host={host} />
      {removing.error && <ErrorMessage>{messageOf(removing.error)}</ErrorMessage>}
      <div className="form-row">
        <Button
          color="red"
          className="button-danger"
          loading={removing.isPending}
          onClick={() => removing.mutate()}
          data-autofocus
        >
          Remove
        </Button>
        <Button variant="default" onClick={onCancel}>
          Cancel
        </Button>
      </div>
    </div>
  )
}
