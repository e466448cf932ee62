/** Maps the configuration keys of other tools to their P2P Core equivalents. Keys are in lower case, without "_" and "-". */
const REPLACEMENTS: readonly [keys: string, fix: string][] = [
  ['replicas count scale numprocs', 'p2p deploy --count N'],
  ['cron schedule cronrestart', 'p2p deploy --cron "0 3 * * *"'],
  ['timezone', 'p2p deploy --time-zone NAME'],
  ['once job', 'p2p deploy --once'],
  [
    'memory mem ram memlimit memorylimit maxmemory maxmemoryrestart',
    '"limits": { "memoryMb": 512 }, or p2p deploy --memory MB to reserve it',
  ],
  ['cpu cores', '"limits": { "cpus": 1 }, or p2p deploy --cpus N to reserve them'],
  ['resources', '"limits": { "memoryMb": 512, "cpus": 1 }'],
  [
    'healthcheck healthchecks healthcheckpath checks livenessprobe readinessprobe',
    '"health": { "kind": "http", "path": "/" }',
  ],
  [
    'volumes volume mounts storage disk',
    'the data directory ({data} in "exec"), or "permissions": { "write": ["/path"] }',
  ],
  ['env envs environment envvars variables vars', '"env": { "NAME": "value" }, or p2p deploy --env NAME=value'],
  ['envfile', 'p2p deploy --env-file FILE'],
  ['command cmd entrypoint script start startcommand run', '"exec": { "command": …, "args": [ … ] }'],
  ['releasecommand predeploy predeploycommand migrate', '"release": "COMMAND"'],
  ['workdir workingdir', '"exec": { "cwd": … }'],
  ['host hosts hostname domain domains routes', 'p2p deploy --host NAME'],
  ['image dockerfile', '"container": { "image": … } or { "build": … }'],
  ['expose', '"ports": { "http": 0 }'],
  ['label labels placement constraints nodeselector', 'p2p deploy --label NAME=VALUE'],
  ['strategy updateconfig', 'p2p deploy --strategy KIND'],
  ['restartpolicy autorestart', '"restart": { "policy": … }'],
  ['after requires needs links', '"dependsOn": [ … ]'],
  ['stopgraceperiod killtimeout', '"stopTimeoutMs"'],
  ['grant network networks', '"permissions": { "net": true }'],
  ['include exclude ignore', '"files": [".", "!NAME"]'],
]

/** Comments and descriptive keys, which are not expected to have an effect. */
const DESCRIPTIVE = /^([$_#]|\/\/|x-)|^(authors?|license|homepage|repository|keywords|comment)$/
const DEPTH_MAX = 4

export function isDescriptiveKey(key: string): boolean {
  return DESCRIPTIVE.test(key)
}

/** Returns the setting or flag that corresponds to a key from another tool. */
export function replacementFor(key: string): string | undefined {
  const word = key.toLowerCase().replaceAll(/[_-]/g, '')
  return REPLACEMENTS.find(([keys]) => keys.split(' ').includes(word))?.[1]
}

/** Searches an unknown section for keys that have a known replacement, such as `deploy.replicas`. */
export function nestedReplacements(path: string, value: unknown, depth = 1): [path: string, fix: string][] {
  if (typeof value !== 'object' || value === null || depth > DEPTH_MAX) return []
  return Object.entries(value).flatMap(([key, inner]): [string, string][] => {
    const nested = nestedReplacements(`${path}.${key}`, inner, depth + 1)
    const fix = replacementFor(key)
    return fix === undefined ? nested : [[`${path}.${key}`, fix], ...(key === 'resources' ? nested : [])]
  })
}
