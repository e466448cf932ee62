import { useNavigate } from '@tanstack/react-router'
import { PageHeader } from '../components/page-header.tsx'
import { ConnectButton } from '../components/repositories/connect-button.tsx'

export function NewProjectPage() {
  const navigate = useNavigate()
  const open = (project: string): void => void navigate({ to: '/projects/$project', params: { project } })
  return (
    <PageHeader
      title="New project"
      crumb={{ to: '/projects', text: 'Projects' }}
      actions={<ConnectButton appearance="main" onDone={open} />}
    />
  )
}
