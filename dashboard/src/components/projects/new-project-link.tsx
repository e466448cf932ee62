import { Link } from '@tanstack/react-router'
import { hasRole } from '../../api/session.ts'
import { useLive } from '../../live/use-live.ts'

/** Renders nothing unless the user is an admin. */
export function NewProjectLink({ className }: { className: string }) {
  return (
    hasRole(useLive().session.me, 'admin') && (
      <Link className={className} to="/new">
        New project
      </Link>
    )
  )
}
