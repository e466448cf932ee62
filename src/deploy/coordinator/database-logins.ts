import { DATABASE_SECRETS } from '../../base/services/databases.ts'
import type { SecretValue } from '../contract/secrets.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import type { DesiredState } from './desired-state.ts'

interface LoginNeeds {
  state: Pick<DesiredState, 'index'>
  secrets: Pick<SecretStore, 'version' | 'isLatest'>
}

/**
 * Explains why a secret must not get a value, if it is the user or the password with which apps sign in to a database. A database and its apps
 * cannot switch at the same moment, so only a rotation, in which both logins work for a while, changes it without locking the apps out.
 */
export function loginProblem({ state, secrets }: LoginNeeds, { name, value }: SecretValue): string | undefined {
  // A secret that is missing, as after a recovery, has to be set by hand.
  if (secrets.version(name) === undefined || secrets.isLatest(name, value)) return undefined

  const login = loginOf(state, name)
  return (
    login &&
    `${name} is the ${login.role} with which apps sign in to ${login.database}, and setting it would lock them out. To change the password, run: p2p db rotate ${login.database}`
  )
}

/** Finds the database whose apps sign in with a secret. */
export function loginOf(state: LoginNeeds['state'], secret: string): { database: string; role: string } | undefined {
  for (const { service, secrets } of state.index().databases) {
    const role = (['password', 'user'] as const).find((each) => secrets[DATABASE_SECRETS[each]] === secret)
    if (role) return { database: service, role }
  }
  return undefined
}
