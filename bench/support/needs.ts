const ENGINE = ['container engines', 'current Docker']
const ETCD = 'etcd, etcdctl'
const NAMESPACES = 'network namespaces'
const SERVERS = 'nginx, mosquitto, gunicorn, postgres'

/** The benchmarks that need a build or other programs, with the names of those programs in scripts/parts.ts. */
export const NEEDS: Readonly<Record<string, readonly string[]>> = {
  backups: [NAMESPACES, SERVERS, 'bubblewrap', 'current restic'],
  builds: ['new-nextjs', 'bubblewrap'],
  commands: [],
  containers: ENGINE,
  'continuous-backups': [NAMESPACES, SERVERS, 'restic 0.14'],
  'database-copies': [...ENGINE, NAMESPACES, ETCD, SERVERS, 'bubblewrap', 'patroni'],
  deploy: [],
  'deploy-growth': [],
  drill: [NAMESPACES, ETCD, SERVERS, 'systemd-nspawn', 'sshd, sudo', 'bubblewrap', 'restic 0.14', 'knot, bind'],
  etcd: [ETCD],
  failover: [ETCD],
  'far-link': [NAMESPACES, 'delay line'],
  gateway: [SERVERS, 'caddy'],
  'gateway-failures': [],
  'gateway-floods': [],
  kills: [],
  'large-cluster': ['chromium'],
  linearizability: [ETCD],
  'machine-loss': [NAMESPACES, ETCD, SERVERS, 'systemd-nspawn', 'sshd, sudo', 'bubblewrap', 'restic 0.14'],
  maintenance: [...ENGINE, SERVERS, 'bubblewrap', 'restic 0.14'],
  'membership-hosts': [NAMESPACES],
  'membership-real': ['serf'],
  node: ['openssl'],
  orchestrators: [...ENGINE, 'docker-registry'],
  page: [NAMESPACES, 'chromium'],
  renewal: [],
  repositories: ['gitea for repositories', 'openssl'],
  revocation: [],
  'rolling-update': [],
  services: [],
  setup: [NAMESPACES, ETCD, 'systemd-nspawn', 'sshd, sudo', 'bubblewrap', 'restic 0.14'],
  'slow-link': [NAMESPACES, 'delay line'],
  tables: [],
  uses: [SERVERS],
  'zone-requests': ['knot, bind'],
}
