import { Option } from '@commander-js/extra-typings'
import { USER_ROLES, type UserRole } from '../../base/cluster/identity.ts'

/** Converts `--login` to its API field. "none" removes the sign-in requirement. */
export function loginBody(login: UserRole | 'none' | undefined): { login?: UserRole | null } {
  return login === undefined ? {} : { login: login === 'none' ? null : login }
}

/** Returns the `--login` option, which requires users to sign in to access a host. */
export function loginOption() {
  return new Option('--login <role>', 'require sign-in with at least this role').choices([...USER_ROLES, 'none'])
}
