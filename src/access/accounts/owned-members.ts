import {
  type Grant,
  type MemberRole,
  memberGrant,
  type ReadonlyGrant,
  rolesOf,
  type ServiceAccountRights,
} from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import type { Permit } from '../rights/permit.ts'
import type { Rights } from '../rights/rights.ts'
import { changedGrant, type GrantRequest } from './requested-grant.ts'
import type { User } from './user.ts'

/** Keeps one owner from using up the cluster's accounts. */
const INVITED_MAX = 100

type AccountRequest = { name: string } & (GrantRequest | { program: ServiceAccountRights })

type Account = ReadonlyGrant & Pick<User, 'name' | 'program'>

/** The members of an owner's projects. The owner sees and changes their roles in those projects, and nothing else of any account. */
export class OwnedMembers {
  readonly #permit: Permit
  readonly #projects: readonly string[]

  /** @returns undefined for an admin */
  static of(rights: Rights): OwnedMembers | undefined {
    return rights.isAdmin ? undefined : new OwnedMembers(rights.owned(), rights.grant?.owns ?? [])
  }

  private constructor(permit: Permit, projects: readonly string[]) {
    this.#permit = permit
    this.#projects = projects
  }

  among<One extends Account>(users: readonly One[]): One[] {
    return users.filter((user) => this.#isMember(user)).map((user) => this.shown(user))
  }

  /** Leaves out the user's other projects. */
  shown<One extends Account>(user: One): One {
    const none = { views: undefined, owns: undefined, creates: undefined }
    return { ...user, ...none, ...memberGrant(this.#roles(user, 'own')) }
  }

  /** @throws {RpcError} P2P_RPC_ACCESS_DENIED, P2P_AUTH_USER_EXISTS, P2P_RPC_TOO_MANY_ITEMS */
  requireInvitable(request: AccountRequest, users: readonly User[]): void {
    if ('program' in request) throw this.#permit.denial('cannot add a service account. Ask an admin')
    this.#requireOwn({ ...request, projects: request.projects ?? null })
    const { name } = request
    if (users.some((user) => user.name === name && !this.#isMember(user))) {
      const message = `User ${name} already exists. Choose another name, or ask an admin to add them to your project`
      throw new RpcError('P2P_AUTH_USER_EXISTS', message, { name })
    }
    if (this.among(users).length < INVITED_MAX) return
    const message = `Your projects already have ${INVITED_MAX} members. Remove one, or ask an admin to add more`
    throw new RpcError('P2P_RPC_TOO_MANY_ITEMS', message)
  }

  /** Any other account gets the same response whether it exists or not. @throws {RpcError} P2P_RPC_ACCESS_DENIED */
  requireChangeable(name: string, users: readonly User[], request?: GrantRequest): void {
    if (request) this.#requireOwn(request)
    this.#requireMember(
      name,
      users.find((user) => user.name === name),
    )
  }

  /** Applies a request to the owner's projects, and keeps the user's other rights. */
  changed(user: User, request: GrantRequest): Grant | undefined {
    this.#requireMember(user.name, user)
    const own = changedGrant(this.shown(user), request)
    return own && memberGrant(new Map([...this.#roles(user, 'other'), ...rolesOf(own)]), user.creates)
  }

  /** Returns what a user has outside the owner's projects, if anything. */
  without(user: User): Grant | undefined {
    this.#requireMember(user.name, user)
    const others = this.#roles(user, 'other')
    return others.size > 0 || user.creates ? memberGrant(others, user.creates) : undefined
  }

  #requireOwn(request: GrantRequest): void {
    const { role, projects, views = [], creates } = request
    if (role === 'admin' || projects === null)
      throw this.#permit.denial(
        'cannot give a role in the whole cluster. Name a project with --project, or ask an admin',
      )
    if (creates) throw this.#permit.denial('cannot let a user create projects. Ask an admin')
    const foreign = [...(projects ?? []), ...views].find((project) => !this.#projects.includes(project))
    if (foreign !== undefined) throw this.#permit.denial(`cannot give a role in ${foreign}. Ask its owner or an admin`)
  }

  #requireMember(name: string, user: Account | undefined): void {
    if (user && this.#isMember(user)) return
    throw this.#permit.denial(
      `cannot change ${name}, who has no account as a member there. Invite a new user with p2p users add, or ask an admin`,
    )
  }

  #isMember(user: Account): boolean {
    return user.program === undefined && this.#roles(user, 'own').size > 0
  }

  #roles(user: ReadonlyGrant, which: 'own' | 'other'): Map<string, MemberRole> {
    return new Map([...rolesOf(user)].filter(([project]) => this.#projects.includes(project) === (which === 'own')))
  }
}
