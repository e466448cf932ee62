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

export interface ComposeExtensions {
  /** The maps are keyed by Compose service. */
  backups: Map<string, ChosenBackups | false>
  hosts: Map<string, string[]>
  logins: Map<string, UserRole | 'none'>
  sticky: Map<string, boolean>
  clientRules: Map<string, ClientRulesBody>
  checks: Map<string, boolean | string[]>
  oldKeys: Map<string, string>
  startEmpty: Map<string, string[]>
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
    logins: new Map(),
    sticky: new Map(),
    clientRules: new Map(),
    checks: new Map(),
    oldKeys: new Map(),
    startEmpty: new Map(),
    shared: new Map(Object.entries(data?.[SHARED] ?? {}).map(([name, names]) => [name, [names].flat()])),
    problems,
  }
  for (const [key, service] of Object.entries(data?.services ?? {})) {
    const settings = resolveBackup(project, data?.[BACKUP], service[BACKUP])
    if (typeof settings === 'string') problems.push(`services.${key}.${BACKUP}: ${settings}`)
    else if (settings !== undefined) found.backups.set(key, settings)
    const hosts = service[isPreview ? 'x-p2p-preview-hosts' : 'x-p2p-hosts']
    if (hosts) found.hosts.set(key, hosts)
    if (service['x-p2p-login']) found.logins.set(key, service['x-p2p-login'])
    if (service['x-p2p-sticky'] !== undefined) found.sticky.set(key, service['x-p2p-sticky'])
    const rules = clientRulesBody(service['x-p2p-rate-limit'], service['x-p2p-deny'])
    if (rules.rate_limit ?? rules.deny) found.clientRules.set(key, rules)
    const check = service['x-p2p-check']
    if (check !== undefined) found.checks.set(key, typeof check === 'string' ? [check] : check)
    if (service['x-p2p-old-key']) found.oldKeys.set(key, service['x-p2p-old-key'])
    if (service['x-p2p-start-empty']) found.startEmpty.set(key, service['x-p2p-start-empty'])
    for (const name of Object.keys(service).filter((each) => each.startsWith(PREFIX) && !(each in SERVICE_KEYS)))
      problems.push(`services.${key}.${name}: unknown key; use ${Object.keys(SERVICE_KEYS).join(', ')}`)
  }
  return found
}
