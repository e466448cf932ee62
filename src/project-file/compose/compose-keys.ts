/** `ignored` keys are listed at every deploy. `refused` keys stop it. */
type Support = 'supported' | 'grant' | 'ignored' | 'refused'
/** For an ignored or refused key, the text says what to do instead. */
type KeyRow = readonly [support: Support, keys: string, text: string]

/**
 * The decision on every key of the Compose specification. Keys belong to a service, unless they start with `/`. Names that the user chooses
 * are left out of a path, and a row covers the keys below its own that have no row. The Compose guide shows this table.
 */
export const COMPOSE_KEYS: readonly KeyRow[] = [
  ['supported', '/name /services /include /version extends env_file label_file profiles', 'Resolved by your Compose'],
  [
    'supported',
    'image platform command entrypoint user group_add working_dir init tty stdin_open stop_signal stop_grace_period labels read_only tmpfs shm_size ulimits sysctls cap_drop',
    'As in Compose',
  ],
  [
    'supported',
    'build',
    'Built by your engine, with its secrets, SSH agent or keys, and caches. Without an engine, a node builds it. A service whose `image` is built by another service gets that build',
  ],
  ['supported', 'environment', 'Stored as the secret `PROJECT-SERVICE/env`'],
  [
    'supported',
    'secrets /secrets',
    'Stored as cluster secrets, and mounted in `/run/secrets/` or at an absolute `target`. `environment` also reads `.env`',
  ],
  ['supported', 'configs /configs', 'Mounted read-only'],
  ['supported', 'volumes volumes_from /volumes', 'See [volumes and files](#volumes-and-files)'],
  [
    'supported',
    'ports expose',
    'Published on `127.0.0.1`, unless the file names an address. Ports are named `tcp80`, `udp53` and so on',
  ],
  [
    'supported',
    'networks /networks network_mode container_name links hostname domainname extra_hosts dns dns_search dns_opt',
    'See [networks](#networks)',
  ],
  ['supported', 'healthcheck', "A `script` check. Without `test`, it changes the timing of the image's check"],
  [
    'supported',
    'depends_on',
    'Start order. With `service_completed_successfully`, the dependency becomes a one-off job, which runs again whenever it changes',
  ],
  ['supported', 'restart deploy.restart_policy', 'As in Compose, except for [the default](#differences-from-compose)'],
  [
    'supported',
    'mem_limit mem_reservation memswap_limit cpus cpu_quota cpu_period cpu_shares cpuset pids_limit deploy.resources',
    'Limits, and reservations that placement respects',
  ],
  ['supported', 'scale deploy.replicas deploy.mode', "The number of instances on the project's node"],
  ['supported', 'deploy.update_config.order', 'The [update order](#updates)'],
  ['grant', 'cap_add', '`cap=NAME`, unless every container has that capability by default'],
  ['grant', 'privileged device_cgroup_rules', '`privileged`'],
  ['grant', 'security_opt', '`unconfined`, except for `no-new-privileges`'],
  ['grant', 'devices', '`device=PATH`, or `gpu` for a CDI name'],
  ['grant', 'gpus deploy.resources.reservations.devices', '`gpu`'],
  ['grant', 'runtime', '`runtime=NAME`'],
  [
    'grant',
    'pid ipc uts cgroup userns_mode',
    'With the value `host`: `hostPid`, `hostIpc`, `hostUts`, `hostCgroup` or `hostUsers`',
  ],
  ['grant', '/networks.external', '`network=NAME`. The network must exist on the node'],
  ['grant', '/networks.ipam.config.subnet', '`subnet=CIDR`'],
  ['ignored', 'logging', 'Logs go to `p2p logs`'],
  ['ignored', 'pull_policy pull_refresh_after', 'Use `--pull` to pull images again'],
  [
    'ignored',
    'depends_on.restart',
    'A dependency keeps its address; use `p2p restart` if its clients do not reconnect',
  ],
  ['ignored', 'healthcheck.start_interval', 'A starting container is checked every second'],
  [
    'ignored',
    'secrets.uid secrets.gid secrets.mode configs.uid configs.gid configs.mode build.secrets.uid build.secrets.gid build.secrets.mode',
    'The files are readable by every user in the container',
  ],
  [
    'ignored',
    'deploy.placement deploy.endpoint_mode deploy.labels deploy.rollback_config deploy.update_config deploy.restart_policy.delay deploy.restart_policy.window deploy.resources.reservations.generic_resources',
    'Settings for Swarm; use `--label` to choose the node',
  ],
  [
    'ignored',
    'annotations attach develop ports.name ports.mode ports.app_protocol /volumes.labels /networks.labels /networks.attachable /secrets.labels /configs.labels',
    'Metadata, or settings for the Compose command',
  ],
  [
    'ignored',
    'build.platforms build.provenance build.sbom',
    "The image is built for the nodes' platform, and attestations are not deployed",
  ],
  [
    'ignored',
    'blkio_config mem_swappiness oom_kill_disable oom_score_adj storage_opt isolation cpu_count cpu_percent build.isolation volumes.consistency volumes.bind.selinux',
    "Tuning; the engine's defaults apply",
  ],
  [
    'ignored',
    '/networks.enable_ipv6 /networks.enable_ipv4 /networks.driver_opts /networks.ipam networks.ipv6_address networks.priority networks.gw_priority networks.driver_opts',
    'Networks are IPv4 bridges; for other settings, create the network on the node and mark it `external`',
  ],
  [
    'ignored',
    'volumes.bind.propagation volumes.bind.recursive',
    'Restart the service after you mount a disk below that path',
  ],
  ['refused', 'post_start', 'Run the command from the entrypoint, or in a service that depends on this one'],
  ['refused', 'pre_stop', 'Run the command from an entrypoint that traps the stop signal'],
  [
    'refused',
    'external_links',
    'Join a network that is marked `external`, and use the name that the other container has there',
  ],
  [
    'refused',
    'mac_address networks.mac_address networks.link_local_ips networks.interface_name',
    'Use `network_mode: host` if the program needs a particular interface',
  ],
  ['refused', 'use_api_socket', 'Mount `/var/run/docker.sock` instead'],
  ['refused', 'cgroup_parent cpu_rt_period cpu_rt_runtime', 'Use `cpus`, `cpuset` and `mem_limit` instead'],
  ['refused', 'credential_spec', 'It is for Windows containers; use a Linux image'],
  ['refused', 'provider models /models', 'Run the provider or the model server as a service with an `image`'],
  ['refused', 'volumes.image', "Copy the files into the service's image with `COPY --from`"],
  ['refused', 'build.privileged build.entitlements', 'Build the image yourself, and name it in `image`'],
  [
    'refused',
    '/secrets.external /secrets.driver /secrets.driver_opts /secrets.template_driver /configs.external /configs.template_driver',
    'It needs Swarm; give the value with `file` or `environment`',
  ],
]

/** Returns the decision on a key that the reader does not use, or undefined if the specification has no such key. */
export function unusedKey(key: string): { isRefused: boolean; advice: string } | undefined {
  const row = COMPOSE_KEYS.find(([, keys]) => keys.split(' ').includes(key))
  if (!row) return key.includes('.') ? unusedKey(key.replace(/\.[^.]*$/, '')) : undefined
  const [support, , text] = row
  if (support === 'supported' || support === 'grant') return undefined
  return { isRefused: support === 'refused', advice: text.replaceAll('`', '"') }
}
