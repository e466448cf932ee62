import { Link } from '@tanstack/react-router'

export function FirstDeployHint() {
  return (
    <>
      Services appear here once{' '}
      <Link className="link underlined" to="/projects">
        a project
      </Link>{' '}
      or a folder has been deployed.
    </>
  )
}
