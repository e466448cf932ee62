import type { Component } from '../../base/component.ts'
import { Accounts } from '../accounts/accounts.ts'
import { Invitations } from '../accounts/invitations.ts'
import { Passkeys } from '../sign-in/passkeys.ts'
import { Passwords } from '../sign-in/passwords.ts'
import { ProviderUsers } from '../oidc/provider-users.ts'
import { Sessions, type SessionsNeeds } from '../sessions/sessions.ts'
import { SignIns } from '../sign-in/sign-ins.ts'
import { SignInThrottle } from '../sign-in/sign-in-throttle.ts'
import { UserAdmin } from '../accounts/user-admin.ts'
import { UserStore } from '../accounts/user-store.ts'

/** The components that manage users and service accounts. Coordinator only. */
export interface UserServices {
  users: Pick<UserStore, 'all' | 'onChange' | 'serviceAccounts' | 'onServiceAccountsChange'>
  admin: UserAdmin
  invitations: Invitations
  signIns: SignIns
  accounts: Accounts
}

/** @param options.cluster shown in authenticator apps */
export function createUserServices(
  sessionsNeeds: SessionsNeeds,
  { cluster }: { cluster: string },
): UserServices & Component {
  const log = sessionsNeeds.log.child('Auth')
  const needs = { ...sessionsNeeds, log }
  const sessions = new Sessions(needs)
  const users = new UserStore({ store: needs.store, sessions })
  const providerPeople = new ProviderUsers(needs.store)
  const throttle = new SignInThrottle(needs.clock)
  const passwords = new Passwords({ ...needs, users, throttle })
  const passkeys = new Passkeys(needs, cluster)
  const invitations = new Invitations({ ...needs, users, passwords })
  return {
    name: 'people',
    users,
    invitations,
    admin: new UserAdmin({ ...needs, users, sessions, passwords, invitations }),
    signIns: new SignIns({ ...needs, users, providerPeople, sessions, throttle, passwords, passkeys }),
    accounts: new Accounts({ ...needs, users, sessions, passwords, passkeys }, cluster),
    async start() {
      await users.load()
      await sessions.load()
      await providerPeople.load()
    },
    stop: () => users.settled,
  }
}
