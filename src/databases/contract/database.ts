import type { DatabaseVersions } from '../../base/services/databases.ts'
import type { Internal } from '../../base/json/field-names.ts'
import type { DATABASE_FORM, DATABASE_URL, DatabaseFacts, DatabaseFormRequest } from './database-schemas.ts'
import type { DatabaseActivities } from './activity.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'
import type { NodeId } from '../../base/cluster/identity.ts'

/** The services with the key `database`; coordinators only. A method that takes a service throws P2P_DEPLOY_INVALID for any other. */
export interface Databases {
  readonly activity: DatabaseActivities
  /** Decides how a database runs. @throws {DeployError} P2P_DEPLOY_REFUSED if no node can run it */
  formOf(request: DatabaseFormRequest, project?: string): Internal<typeof DATABASE_FORM>
  /** Returns the usual version of each kind, or the newest installed one if the usual one could not run. */
  suggestedVersions(): DatabaseVersions
  /** Asks the server. @throws {DeployError} P2P_DEPLOY_REFUSED if it does not answer */
  facts(service: string): Promise<DatabaseFacts>
  /** @param port on the loopback address of the user's machine */
  url(service: string, port: number): Internal<typeof DATABASE_URL>
  /** Returns the command that opens the database's client. */
  shellCommand(service: string, args: readonly string[], isAdmin: boolean): string[]
  /** Returns the command that rebuilds the indexes whose collations have changed. @throws {DeployError} P2P_DEPLOY_REFUSED */
  reindexCommand(service: string): string[]
  /** Says where a dump is made or loaded, and whether an import leaves the data directory in place. @throws {DeployError} P2P_DEPLOY_REFUSED */
  transferPlace(service: string): { node: NodeId; isWithinServer: boolean }
  /** Starts the operation that changes the password of the apps. @throws {DeployError} P2P_DEPLOY_BUSY, P2P_DEPLOY_REFUSED */
  rotate(service: string, by: string): Promise<OperationStatus>
  /** These three only start a change of the copies. The deployment's status shows its progress. @throws {DeployError} P2P_DEPLOY_REFUSED */
  switchover(service: string, to: NodeId | undefined): Promise<void>
  failover(service: string, acceptsLoss: boolean): Promise<void>
  rebuild(service: string, nodeId: NodeId): Promise<void>
}
