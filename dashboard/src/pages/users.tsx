import { hasRole } from '../api/session.ts'
import { PageHeader } from '../components/page-header.tsx'
import { Users } from '../components/users.tsx'
import { useLive } from '../live/use-live.ts'

/** Users page, for admins only. */
export function UsersPage() {
  if (!hasRole(useLive().session.me, 'admin')) return <PageHeader title="Users" lead="Only admins can manage users." />
  return (
    <>
      <PageHeader title="Users" lead="Manage who can access this cluster, and their roles." />
      <div className="page">
        <Users />
      </div>
    </>
  )
}
