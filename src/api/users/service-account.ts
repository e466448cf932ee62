import type { PersonRole, ServiceAccountRights } from '../../base/identity.ts'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import { hashOfCredential } from '../auth/operator-credential.ts'
import { newServiceAccountToken } from '../auth/service-account-token.ts'
import type { StoredUser } from './user.ts'

/** Gives a service account a new token, which replaces any previous token and cannot be retrieved later. */
export function withNewToken(
  user: StoredUser,
  rights: ServiceAccountRights,
  random: Random,
): { user: StoredUser; token: string } {
  const token = newServiceAccountToken(random)
  return { user: { ...user, program: { rights, hash: hashOfCredential(token) } }, token }
}

/**
 * Returns the user role that represents a service account's rights. Services see this role, and so do older releases that do not support
 * service accounts.
 */
export function roleOfServiceAccount(rights: ServiceAccountRights): PersonRole {
  return rights === 'operator' ? 'operator' : 'viewer'
}

/** Changes the role of a user or service account. @throws {RpcError} P2P_RPC_INVALID_PARAMS if a service account would become an admin */
export function withRole(user: StoredUser, role: PersonRole): StoredUser {
  const { name, program } = user
  if (!program) return { ...user, role }
  const { services: _limit, ...unlimited } = user
  if (role !== 'admin') return { ...unlimited, role, program: { ...program, rights: role } }
  throw new RpcError('P2P_RPC_INVALID_PARAMS', `${name} is a service account, and service accounts cannot be admins`, {
    name,
  })
}
