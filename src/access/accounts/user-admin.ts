import { assert } from '../../base/assert.ts'
import { RpcError } from '../../base/errors.ts'
import { isUserName, fitsInSession, MEMBER_PROJECTS_RULE } from '../../base/secrets/account-rules.ts'
import {
  type Grant,
  grantOf,
  memberGrant,
  rolesOf,
  type ServiceAccountRights,
  type UserRole,
} from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type ServiceAccountRecord, LISTED_ACCOUNTS_MAX } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { hashOfCredential } from '../tokens/operator-credential.ts'
import { newServiceAccountToken } from '../tokens/service-account-token.ts'
import type { Invitation, Invitations } from './invitations.ts'
import type { Passwords } from '../sign-in/passwords.ts'
import type { SignedInUser } from '../sessions/session.ts'
import type { Sessions } from '../sessions/sessions.ts'
import type { StoredUser, User } from './user.ts'
import type { UserStore } from './user-store.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import { type Holding, limitRefusal, type LimitUse } from '../../base/cluster/limit-use.ts'

/**
 * An account, together with its new credential if one was created. The credential is an invitation for a user, or a token for a service
 * account. It cannot be retrieved later.
 */
export interface AddedUser {
  user: User
  invitation?: Invitation
  token?: string
}

interface UserAdminNeeds {
  users: UserStore
  sessions: Pick<Sessions, 'of' | 'users'>
  passwords: Pick<Passwords, 'hash'>
  invitations: Pick<Invitations, 'create'>
  clock: Clock
  random: Random
  log: Logger
}

/** Admin operations on users: add, change, reset and remove. */
export class UserAdmin {
  readonly #needs: UserAdminNeeds
  readonly #temporary = new Map<string, ServiceAccountRecord & { project: string }>()

  constructor(needs: UserAdminNeeds) {
    this.#needs = needs
  }

  /** Returns all users, sorted by name. */
  list(): User[] {
    const users = this.#needs.users.all().map((user) => this.#view(user))
    return users.sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  limitUses(): Record<'users' | 'serviceAccounts', LimitUse> {
    const all = this.#needs.users.all()
    const people = all.filter(({ program }) => !program)
    const holdings = (): Holding[] => people.map((user) => [this.#inviterOf(user.created_by), 1])
    return {
      users: { limit: CLUSTER_LIMITS.users, used: people.length, holdings },
      serviceAccounts: { limit: CLUSTER_LIMITS.serviceAccounts, used: all.length - people.length },
    }
  }

  /** Returns the member whose share an invitation uses. An admin has no share. */
  #inviterOf(by: string): string | undefined {
    const inviter = this.#needs.users.get(by.replace(/^person:/, ''))
    return inviter?.projects && inviter.name
  }

  projectsByMember(): Map<string, Set<string>> {
    const { users } = this.#needs
    const members = [...users.all(), ...this.signedInByProvider()].filter(
      ({ name, role, projects }) => projects && (role !== 'viewer' || users.get(name)?.program),
    )
    return new Map(
      members.map(({ name, projects = [] }) => [
        name,
        new Set([...projects, ...(users.get(name)?.created_projects ?? [])]),
      ]),
    )
  }

  grantOf(name: string): Grant | undefined {
    const user = this.#needs.users.get(name)
    return user && grantOf(user)
  }

  /** Returns what an account is limited to. Without `services`, it is not limited. A removed account has nothing. */
  limitsOf(name: string): Pick<StoredUser, 'services' | 'projects'> {
    const temporary = this.#temporary.get(name)
    if (temporary) return { services: [], projects: [temporary.project] }
    return this.#needs.users.get(name) ?? { services: [] }
  }

  /**
   * Creates a service account for one job. It is neither stored nor published, so only this node accepts its token, and only in this term.
   * @param name must not be a valid user name
   */
  addTemporary(name: string, rights: ServiceAccountRights, project: string): { token: string; revoke: () => void } {
    assert(!isUserName(name) && !this.#temporary.has(name), `the name ${name} must be free`)
    const token = newServiceAccountToken(this.#needs.random)
    this.#temporary.set(name, {
      name,
      rights,
      hash: hashOfCredential(token),
      project,
      ...(rights === 'deploy' && { isLimited: true }),
    })
    return { token, revoke: () => void this.#temporary.delete(name) }
  }

  temporaryAccounts(): Iterable<ServiceAccountRecord> {
    return this.#temporary.values()
  }

  /** Returns the users who are signed in through an identity provider and have no local account, sorted by name. */
  signedInByProvider(): SignedInUser[] {
    const people = this.#needs.sessions.users().filter(({ name }) => !isUserName(name))
    return people.sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /**
   * @param person.password if omitted, an invitation is created
   * @throws {RpcError} P2P_AUTH_USER_EXISTS, P2P_AUTH_PASSWORD_WEAK, P2P_RPC_TOO_MANY_ITEMS, or P2P_RPC_INVALID_PARAMS if the name is invalid
   */
  async add(
    { name, password, ...grant }: Grant & { name: string; password?: string | undefined },
    by: string,
  ): Promise<AddedUser> {
    const { users, clock, log } = this.#needs
    this.#requireFree(name)
    requireValid(grant)
    const { invitation, stored } = await this.#firstCredential(name, password, by)
    return users.exclusive(async () => {
      this.#requireFree(name)
      requireRoom(this.limitUses().users, this.#inviterOf(by))
      const user: StoredUser = { name, ...grantOf(grant), created_at_ms: clock.wallMs(), created_by: by, ...stored }
      await users.save(user)
      log.info('User added', { name, ...grantOf(grant), by })
      return { user: this.#view(user), ...(invitation && { invitation }) }
    })
  }

  /** Adds a service account. Its token is valid until it is removed or reset. @throws {RpcError} the same codes as `add` */
  addServiceAccount(
    {
      name,
      rights,
      services,
      projects,
    }: { name: string; rights: ServiceAccountRights } & Pick<StoredUser, 'services' | 'projects'>,
    by: string,
  ): Promise<AddedUser> {
    const { users, clock, random, log } = this.#needs
    return users.exclusive(async () => {
      this.#requireFree(name)
      requireRoom(this.limitUses().serviceAccounts)
      if ((rights === 'previews' || rights === 'agent') && !projects) {
        const message = `A token for ${rights === 'agent' ? 'an agent' : rights} needs a project. Name one with --project`
        throw new RpcError('P2P_RPC_INVALID_PARAMS', message)
      }
      // `services` marks an account as limited, even if it has only projects.
      const limits = { ...(projects && { services: [], projects }), ...(services && { services }) }
      const created = { name, created_at_ms: clock.wallMs(), created_by: by, ...limits }
      const { user, token } = withNewToken({ ...created, role: roleOfServiceAccount(rights) }, rights, random)
      if (users.serviceAccounts('listed').length >= LISTED_ACCOUNTS_MAX) user.is_unlisted = true
      await users.save(user)
      log.info('Service account added', { name, rights, services, projects, by })
      return { user: this.#view(user), token }
    })
  }

  /**
   * Changes a user's grant and revokes their sessions, which carry the old one.
   * @param change gets the account as it is when the change has its turn, and returns undefined to leave it alone
   * @throws {RpcError} P2P_AUTH_USER_UNKNOWN, P2P_AUTH_LAST_ADMIN, P2P_RPC_INVALID_PARAMS
   */
  changeGrant(name: string, change: (user: User) => Grant | undefined): Promise<User> {
    const { users, sessions, log } = this.#needs
    return users.exclusive(async () => {
      const user = users.require(name)
      const grant = change(this.#view(user))
      if (!grant) return this.#view(user)
      if (grant.role !== 'admin') this.#requireOtherAdmin(user)
      const changed = withGrant(user, grant)
      await users.save(changed, sessions.of(name))
      log.info('User role changed', { name, ...grantOf(changed), was: user.role })
      return this.#view(changed)
    })
  }

  /**
   * Makes a user the owner of a new project, and keeps their sessions.
   * @param requireFree throws if the name is taken. No other grant changes until the project is stored
   */
  addCreated(name: string, project: string, requireFree: () => void): Promise<void> {
    const { users, log } = this.#needs
    return users.exclusive(async () => {
      const user = users.require(name)
      requireFree()
      const owner = withGrant(user, memberGrant(rolesOf(user).set(project, 'owner'), user.creates))
      const created = [...new Set(user.created_projects).add(project)].slice(-CLUSTER_LIMITS.services.max)
      await users.save({ ...owner, created_projects: created })
      log.info('Project created', { project, by: name })
    })
  }

  /** Takes a deleted project and its services from a service account, and removes the account if it has nothing else. */
  narrowServiceAccount(name: string, deleted: { project: string; services: readonly string[] }): Promise<void> {
    const { users, sessions, log } = this.#needs
    return users.exclusive(async () => {
      const user = users.require(name)
      const projects = user.projects?.filter((project) => project !== deleted.project)
      const services = user.services?.filter((service) => !deleted.services.includes(service))

      if (projects?.length || services?.length) await users.save({ ...user, projects, services })
      else await users.remove(name, sessions.of(name))
      log.info('Service account lost a deleted project', { name, project: deleted.project })
    })
  }

  /**
   * Removes the password, second factor and passkeys, and revokes all sessions. A service account gets a new token instead.
   * @param password the new password; if omitted, an invitation is created
   * @throws {RpcError} P2P_AUTH_USER_UNKNOWN, P2P_AUTH_PASSWORD_WEAK
   */
  async reset(name: string, password?: string): Promise<AddedUser> {
    const { users, sessions, log } = this.#needs
    if (users.require(name).program) return this.#resetServiceAccount(name, password)
    const { invitation, stored } = await this.#firstCredential(name, password, 'reset')
    return users.exclusive(async () => {
      const { password: _old, invitation: _former, code: _code, passkeys: _keys, ...user } = users.require(name)
      const changed = { ...user, ...stored }
      await users.save(changed, sessions.of(name))
      log.info('User reset', { name })
      return { user: this.#view(changed), ...(invitation && { invitation }) }
    })
  }

  #resetServiceAccount(name: string, password: string | undefined): Promise<AddedUser> {
    const { users, random, log } = this.#needs
    if (password !== undefined) {
      throw new RpcError(
        'P2P_RPC_INVALID_PARAMS',
        `Cannot set a password for ${name}: service accounts sign in with a token`,
        { name },
      )
    }
    return users.exclusive(async () => {
      const { program, ...former } = users.require(name)
      assert(program, `${name} must be a service account`)
      const { user, token } = withNewToken(former, program.rights, random)
      await users.save(user)
      log.info('Service account reset', { name })
      return { user: this.#view(user), token }
    })
  }

  /**
   * Removes a user and revokes their sessions. A user who signed in through an identity provider is only signed out.
   * @param rest returns the grant that the user keeps instead, if any
   * @throws {RpcError} P2P_AUTH_USER_UNKNOWN, P2P_AUTH_LAST_ADMIN
   */
  remove(name: string, rest?: (user: User) => Grant | undefined): Promise<void> {
    const { users, sessions, log } = this.#needs
    return users.exclusive(async () => {
      const open = sessions.of(name)
      const kept = rest?.(this.#view(users.require(name)))
      if (kept) {
        await users.save(withGrant(users.require(name), kept), open)
        return log.info('User role changed', { name, ...kept })
      }
      if (open.length === 0 || isUserName(name)) this.#requireOtherAdmin(users.require(name))
      await users.remove(name, open)
      log.info('User removed', { name })
    })
  }

  /** @throws {RpcError} P2P_RPC_INVALID_PARAMS, P2P_AUTH_USER_EXISTS */
  #requireFree(name: string): void {
    const { users } = this.#needs
    if (!isUserName(name)) {
      throw new RpcError(
        'P2P_RPC_INVALID_PARAMS',
        `User name "${name}" is invalid or reserved. Use up to 63 characters from a-z, 0-9 and ._@-`,
        {
          name,
        },
      )
    }
    if (users.get(name)) throw new RpcError('P2P_AUTH_USER_EXISTS', `User ${name} already exists`, { name })
  }

  /** Checks that another admin would still be able to sign in. @throws {RpcError} P2P_AUTH_LAST_ADMIN */
  #requireOtherAdmin(user: StoredUser): void {
    const isUsable = ({ role, password }: StoredUser): boolean => role === 'admin' && password !== undefined
    if (!isUsable(user) || this.#needs.users.all().some((other) => other !== user && isUsable(other))) return
    const { name } = user
    const message = `${name} is the last admin with a password. Add another admin first`
    throw new RpcError('P2P_AUTH_LAST_ADMIN', message, { name })
  }

  /** Returns a user's initial credential: the password, or an invitation to set one. */
  async #firstCredential(name: string, password: string | undefined, by: string) {
    const { passwords, invitations } = this.#needs
    if (password !== undefined) return { stored: { password: await passwords.hash(password, { name, by }) } }
    const { invitation, stored } = invitations.create()
    return { stored: { invitation: stored }, invitation }
  }

  #view(user: StoredUser): User {
    return {
      name: user.name,
      ...grantOf(user),
      createdAtMs: user.created_at_ms,
      createdBy: user.created_by,
      hasPassword: user.password !== undefined,
      hasCode: user.code !== undefined,
      passkeys: user.passkeys?.length ?? 0,
      sessions: this.#needs.sessions.of(user.name).length,
      ...(user.invitation && { invitationEndsMs: user.invitation.ends_at_ms }),
      ...(user.program && { program: user.program.rights }),
      ...(user.services && { services: user.services }),
    }
  }
}

/** @throws {RpcError} P2P_RPC_TOO_MANY_ITEMS */
function requireRoom(use: LimitUse, inviter?: string): void {
  const refusal = limitRefusal(use, [[inviter, 1]])
  if (refusal !== undefined) throw new RpcError('P2P_RPC_TOO_MANY_ITEMS', refusal)
}

/** Gives a service account a new token, which replaces any previous token and cannot be retrieved later. */
function withNewToken(
  user: StoredUser,
  rights: ServiceAccountRights,
  random: Random,
): { user: StoredUser; token: string } {
  const token = newServiceAccountToken(random)
  return { user: { ...user, program: { rights, hash: hashOfCredential(token) } }, token }
}

/** Returns the user role that represents a service account's rights. Services see this role. */
function roleOfServiceAccount(rights: ServiceAccountRights): UserRole {
  return rights === 'operator' ? 'operator' : 'viewer'
}

/** Changes the role of a user or service account. @throws {RpcError} P2P_RPC_INVALID_PARAMS if a service account would become an admin */
function withGrant(user: StoredUser, grant: Grant): StoredUser {
  const { name, program } = user
  const { role } = grant
  const { services: _services, projects: _projects, views: _views, owns: _owns, creates: _creates, ...unlimited } = user
  requireValid(grant)
  if (!program) return { ...unlimited, ...grant }
  if (grant.projects) {
    const kind = program.rights === 'agent' || program.rights === 'previews' ? program.rights : 'deploy'
    const message = `${name} is a service account, whose projects cannot change. Create another: p2p users add NAME --program ${kind} --project PROJECT`
    throw new RpcError('P2P_RPC_INVALID_PARAMS', message, { name })
  }
  if (role !== 'admin') return { ...unlimited, role, program: { ...program, rights: role } }
  throw new RpcError('P2P_RPC_INVALID_PARAMS', `${name} is a service account, and service accounts cannot be admins`, {
    name,
  })
}

/** @throws {RpcError} P2P_RPC_INVALID_PARAMS */
function requireValid({ role, projects, views = [], owns }: Grant): void {
  const invalid = (message: string): RpcError => new RpcError('P2P_RPC_INVALID_PARAMS', message)
  if (!projects && views.length > 0) throw invalid('--view adds to the projects of a member. Name those with --project')
  if (!projects) return
  if (role === 'admin')
    throw invalid('An admin cannot be limited to projects. Choose the operator role, or use --all-projects instead')
  if (!fitsInSession({ projects, views, owns }))
    throw invalid(`A member can have ${MEMBER_PROJECTS_RULE}. Name fewer, or use --all-projects`)
  const both = views.find((name) => projects.includes(name))
  if (both !== undefined) throw invalid(`${both} is named by both --project and --view. Keep one of them`)
}
