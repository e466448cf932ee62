import { parse } from 'yaml'
import { z } from 'zod'
import type { ChosenBackups } from '../../backups/contract/service-backups.ts'
import { USER_ROLES, type UserRole } from '../../base/cluster/identity.ts'
import { PROJECT_BACKUP, resolveBackup, SERVICE_BACKUP_KEYS } from '../project/project-backups.ts'
import { CHECK_KEY, SHARED_KEY } from '../project/service-keys.ts'
import { RATE_LIMIT } from '../../gateway/contract/host-schemas.ts'
import { type ClientRulesBody, clientRulesBody, DENY_KEY } from '../project/client-keys.ts'

const PREFIX = 'x-p2p-'
const BACKUP = 'x-p2p-backup'
export const SHARED = 'x-p2p-shared'
/** A file that matches may have our keys, or name another file that has them. */
export const MAY_HAVE_EXTENSIONS = /x-p2p-|\b(?:include|extends)["']?\s*:/

const LIST = z.preprocess((value) => [value].flat(), z.array(z.string().min(1)).max(64)).optional()
const SERVICE_KEYS = {
  [BACKUP]: SERVICE_BACKUP_KEYS.optional(),
  'x-p2p-hosts': LIST,
  'x-p2p-preview-hosts': LIST,
  'x-p2p-login': z.enum([...USER_ROLES, 'none']).optional(),
  // An interpolated value is a string.
  'x-p2p-sticky': z.union([z.boolean(), z.stringbool()]).optional(),
  'x-p2p-check': z.union([CHECK_KEY, z.stringbool()]).optional(),
  'x-p2p-old-key': z.string().optional(),
  'x-p2p-start-empty': LIST,
  'x-p2p-rate-limit': RATE_LIMIT.optional(),
  'x-p2p-deny': DENY_KEY.optional(),
}
const KEYS = z.object({
  [BACKUP]: PROJECT_BACKUP.optional(),
  [SHARED]: z.record(z.string(), SHARED_KEY, 'must be a map such as { preview: [NAME] }').default({}),
  services: z.record(z.string(), z.looseObject(SERVICE_KEYS)).default({}),
})

/** The keys of one service that only go into its deploy request. */
export interface RequestExtensions {
  login?: UserRole | 'none' | undefined
  sticky?: boolean | undefined
  clientRules?: ClientRulesBody
  check?: boolean | string[] | undefined
  startEmpty?: string[] | undefined
}

interface ComposeExtensions {
  /** The maps are keyed by Compose service. */
  backups: Map<string, ChosenBackups | false>
  hosts: Map<string, string[]>
  oldKeys: Map<string, string>
  requests: Map<string, RequestExtensions>
  /** What each environment shares with production, by the environment's name. */
  shared: Map<string, string[]>
  problems: string[]
}

/**
 * Reads the keys that start with `x-p2p-`.
 * @param yaml the output of `compose config`, whose JSON format omits the extension keys of services
 */
export function composeExtensions(project: string, yaml = '{}', isPreview = false): ComposeExtensions {
  const unescaped = (_key: unknown, value: unknown): unknown =>
    typeof value === 'string' ? value.replaceAll('$$', '$') : value
  const { data, error } = KEYS.safeParse(parse(yaml, unescaped))
  const problems = (error?.issues ?? []).map((issue) => {
    const inner = issue.code === 'invalid_union' ? issue.errors.at(-1)?.[0] : undefined
    return `${[...issue.path, ...(inner?.path ?? [])].join('.')}: ${(inner ?? issue).message}`
  })
  const found: ComposeExtensions = {
    backups: new Map(),
    hosts: new Map(),
    oldKeys: new Map(),
    requests: new Map(),
    shared: new Map(Object.entries(data?.[SHARED] ?? {}).map(([name, names]) => [name, [names].flat()])),
    problems,
  }
  for (const [key, service] of Object.entries(data?.services ?? {})) {
    const settings = resolveBackup(project, data?.[BACKUP], service[BACKUP])
    if (typeof settings === 'string') problems.push(`services.${key}.${BACKUP}: ${settings}`)
    else if (settings !== undefined) found.backups.set(key, settings)
    const hosts = service[isPreview ? 'x-p2p-preview-hosts' : 'x-p2p-hosts']
    if (hosts) found.hosts.set(key, hosts)
    if (service['x-p2p-old-key']) found.oldKeys.set(key, service['x-p2p-old-key'])

    const check = service['x-p2p-check']
    found.requests.set(key, {
      login: service['x-p2p-login'],
      sticky: service['x-p2p-sticky'],
      clientRules: clientRulesBody(service['x-p2p-rate-limit'], service['x-p2p-deny']),
      check: typeof check === 'string' ? [check] : check,
      startEmpty: service['x-p2p-start-empty'],
    })
    for (const name of Object.keys(service).filter((each) => each.startsWith(PREFIX) && !(each in SERVICE_KEYS)))
      problems.push(`services.${key}.${name}: unknown key; use ${Object.keys(SERVICE_KEYS).join(', ')}`)
  }
  return found
}
