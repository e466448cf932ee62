import { canAcceptTls, type UsedDatabase, USUAL_PORTS } from '../../base/services/used-database.ts'
import { parseUse } from '../../base/services/uses.ts'
import { type Manifest, programOf } from '../../service/index.ts'
import type { Deployment } from '../contract/deployment.ts'
import { deploymentOf } from '../plan/index.ts'
import type { UseContext } from './use-checks.ts'

type Targets = Pick<UseContext, 'plans' | 'manifestOf'>

/**
 * Records which of a deployment's uses are databases.
 * @param running its uses stay plain ports if they are now
 */
export function withUsedDatabases(
  deployment: Deployment,
  running: Deployment | undefined,
  manifest: Manifest = {},
  targets: Targets,
): Deployment {
  const program = programOf(manifest)
  const settings = JSON.stringify([program?.args, program?.files, program?.env, manifest.env, deployment.env])
  const earlier = Object.values(running?.uses ?? {})

  const databases: Record<string, UsedDatabase> = {}
  for (const [name, target] of Object.entries(deployment.uses ?? {})) {
    if (earlier.includes(target) && !running?.usedDatabases?.[target]) continue

    const database = databases[target] ?? databaseAt(target, targets)
    if (!database) continue
    databases[target] = settings.includes(`{uses:${name}.host}`) ? { ...database, needsUsualPort: true } : database
  }
  return Object.keys(databases).length > 0 ? { ...deployment, usedDatabases: databases } : deployment
}

/** Warns when a use that was a plain port becomes a database. The app may have stored its address, and a driver that prefers TLS begins to use it. */
export function usedDatabaseNotes(base: Deployment | undefined, { service, usedDatabases = {} }: Deployment): string[] {
  const plain = new Set(Object.values(base?.uses ?? {}).filter((target) => !base?.usedDatabases?.[target]))
  return [...plain].flatMap((target) => {
    const { needsUsualPort, acceptsTls } = usedDatabases[target] ?? {}
    const changes = [
      needsUsualPort && `The address of ${target} may change for ${service}. If the app has stored it, update it there`,
      acceptsTls && `${service} can now reach ${target} with TLS, which some drivers use automatically`,
    ]
    return changes.filter((text) => text !== undefined)
  })
}

function databaseAt(target: string, { plans, manifestOf }: Targets): UsedDatabase | undefined {
  const { service, port: portName } = parseUse(target)
  const plan = plans.find((each) => each.service === service)
  if (!plan) return undefined

  const server = deploymentOf(plan)
  if (server.database) {
    const port = USUAL_PORTS[server.database.kind]
    return canAcceptTls(port) ? { port, acceptsTls: true } : { port }
  }

  // A server without the key `database` may have a certificate of its own.
  const port = Number(manifestOf(server)?.container?.ports?.[portName])
  return Object.values(USUAL_PORTS).includes(port) ? { port } : undefined
}
