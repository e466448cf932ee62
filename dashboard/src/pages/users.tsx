import { PageHeader } from '../components/page-header.tsx'
import { Users } from '../components/users.tsx'

/** Users page, for admins only. */
export function UsersPage() {
  return (
    <>
      <PageHeader title="Users" lead="Manage who can access this cluster, and their roles." />
      <div className="page">
        <Users />
      </div>
    </>
  )
}
