/* Turns a `p2p.yaml` into the file that `p2p try` deploys as a preview. */
import { PREVIEW_ENVIRONMENT } from '../../pushes/contract/previews.ts'
import type { FileVariant } from '../inheritance/file-inheritance.ts'
import { type ParsedFile, parseProjectFile } from '../project/project-file.ts'
import type { ServiceKeys } from '../project/service-keys.ts'
import { localHost, mainHostname, withLocalAddresses } from './local-hosts.ts'

const WORKER_HEALTHY_FOR = '3s'

export interface RehearsalFile {
  file: ParsedFile
  variant: FileVariant
  /** The hosts of apps, such as `localhost` and `api.localhost/v1`. The main site comes first. */
  sites: string[]
  /** A sentence for each difference from a preview. */
  notes: string[]
}

/**
 * Applies the environment `preview` if there is one, but keeps production's layout of hosts.
 * @param environment the one that is rehearsed, in place of production
 * @throws {CliError} P2P_CLI_USAGE
 */
export function rehearsalFile(text: string, path: string, port: number, environment?: string): RehearsalFile {
  const production = parseProjectFile(text, path, environment)
  const hasEnvironment = production.environments.includes(PREVIEW_ENVIRONMENT)
  const written = hasEnvironment ? parseProjectFile(text, path, PREVIEW_ENVIRONMENT, environment) : production
  const main = mainHostname(production.services)

  const notes: string[] = []
  const services = Object.entries(written.services).map(([key, original]) => {
    const { strategy: _strategy, watch: _watch, ...keys } = original
    const hosts = production.services[key]?.hosts ?? keys.hosts
    if (hosts !== undefined) keys.hosts = [hosts].flat().map((host) => localHost(host, main))

    const rules = (['login', 'rate-limit', 'deny'] as const).filter((name) => keys[name] !== undefined)
    if (rules.length > 0) notes.push(`A rehearsal does not apply these keys of ${key}: ${rules.join(', ')}`)
    return [key, withShortWatch(withLocalAddresses(keys, port, 'https'))] as const
  })

  const hostsOf = (keys: ServiceKeys): string[] => [keys.hosts ?? []].flat().filter((host) => !host.startsWith('*'))
  const sites = services.flatMap(([, keys]) => (keys.bucket ? [] : hostsOf(keys)))
  const file: ParsedFile = {
    ...written,
    test: written.test ?? production.test,
    services: Object.fromEntries(services),
    // A preview leaves out the hosts that it inherits from production. These hosts are its own.
    inherits: (keyPath) => keyPath.at(-1) !== 'hosts' && (!hasEnvironment || written.inherits(keyPath)),
  }
  const variant = { kind: 'rehearsal', environment: PREVIEW_ENVIRONMENT, file: written } as const
  return { file, variant, notes, sites: sites.toSorted((a, b) => rankOf(a) - rankOf(b)) }
}

function rankOf(host: string): number {
  return host.split(/[./]/).length
}

function withShortWatch(keys: ServiceKeys): ServiceKeys {
  const isJob = keys.once === true || keys.cron !== undefined
  if (isJob) return keys

  // The test watches a site better than a pause would, but only a pause shows that a worker crashes as it starts.
  const isWatched = (keys.hosts ?? keys.database ?? keys.bucket) !== undefined
  return { ...keys, 'healthy-for': isWatched ? '0s' : (keys['healthy-for'] ?? WORKER_HEALTHY_FOR) }
}
