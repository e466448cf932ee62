import { canAcceptTls, type UsedDatabase, USUAL_PORTS } from '../../base/services/used-database.ts'
import { parseUse } from '../../base/services/uses.ts'
import { type Manifest, programOf } from '../../service/index.ts'
import type { Deployment } from '../contract/deployment.ts'
import { deploymentOf } from '../plan/index.ts'
import type { UseContext } from './use-checks.ts'

type Targets = Pick<UseContext, 'plans' | 'manifestOf'>

/**
 * Records which of a deployment's uses are databases. A use that `base` has from before 3.20 stays as it is, because the app may have stored
 * its address, and a driver that merely prefers TLS would begin to pay for it.
 */
export function withUsedDatabases(
  deployment: Deployment,
  base: Deployment | undefined,
  manifest: Manifest = {},
  targets: Targets,
): Deployment {
  const program = programOf(manifest)
  const settings = JSON.stringify([program?.args, program?.files, program?.env, manifest.env, deployment.env])
  const earlier = Object.values(base?.uses ?? {})

  const databases: Record<string, UsedDatabase> = {}
  for (const [name, target] of Object.entries(deployment.uses ?? {})) {
    if (earlier.includes(target) && !base?.usedDatabases?.[target]) continue

    const database = databases[target] ?? databaseAt(target, targets)
    if (!database) continue
    databases[target] = settings.includes(`{uses:${name}.host}`) ? { ...database, needsUsualPort: true } : database
  }
  return Object.keys(databases).length > 0 ? { ...deployment, usedDatabases: databases } : deployment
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
