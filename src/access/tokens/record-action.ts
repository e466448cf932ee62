import type { UserRole } from '../../base/cluster/identity.ts'

/**
 * Records an action for a user who has just authenticated, and resolves once the record is durable. Call it before issuing a session, token or
 * link, so that every sign-in appears in the audit log.
 * @throws {StorageError} if the record cannot be written; the action must not proceed
 */
export type RecordAction = (user: { name: string; role: UserRole }) => Promise<void>
