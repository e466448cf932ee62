import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, existsSync, globSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join, resolve } from 'node:path'
import { PINNED_NODE } from '../src/base/pinned-node.ts'
import { PINS } from '../src/base/pins.ts'
import { APPS, type AppName, exampleOf, LANGUAGES, STAND_INS, type StandIn, TEMPLATE_IMAGES } from './gallery.ts'

/** An external program that the tests need, and how to install it. */
export interface Part {
  name: string
  /** The tests that are skipped without it. */
  usedBy: string
  isThere(): boolean
  /**
   * `quick` if `npm test` needs it too. `listed` if it is installed only for the scenarios, platforms and benchmarks that list it, and for the
   * test files that pass its name to `isLeftOut`. Any other part is installed for every slow test.
   */
  tier?: 'quick' | 'listed'
  debianPackages: readonly string[]
  /** Debian packages that are unpacked into one directory under {@link PARTS_DIRECTORY}, named after the first, instead of being installed. */
  unpackedPackages?: readonly string[]
  /** The Debian suite of `unpackedPackages`, if it is not this machine's. Their directory is then named after the suite. */
  suite?: string
  /** An npm package that is installed under {@link PARTS_DIRECTORY}. */
  npmPackage?: string
  /**
   * Packages of conda-forge, separated by spaces, that are installed with their libraries in a directory named after the first, if micromamba
   * is available.
   */
  condaPackage?: string | undefined
  /** Where the tests mount the directory of `condaPackage`. Its programs look for their files there. */
  mountedAt?: string
  /** An application of the gallery, whose own fetch.sh runs in a copy of its folder. */
  app?: AppName | undefined
  /** The name of another part that is installed with it. */
  requires?: string | undefined
  /** Makes the part, once its packages are installed. */
  build?(): void
  /** The directory that `build` fills, if a benchmark uses it. */
  builtIn?: string
}

export const PARTS_DIRECTORY = resolve(import.meta.dirname, '../node_modules/.cache/parts')

export const EXPRESS = join(PARTS_DIRECTORY, 'node_modules/express')

const P_QUEUE = join(PARTS_DIRECTORY, 'node_modules/p-queue')

const DATALOADER = join(PARTS_DIRECTORY, 'node_modules/dataloader')

export const KNEX = join(PARTS_DIRECTORY, 'node_modules/knex')

/** The oldest Node.js that package.json supports. It comes from npm because conda-forge starts at 24.3, and the point is to test 24.0. */
export const OLDEST_NODE = join(PARTS_DIRECTORY, `node_modules/node-linux-${process.arch}/bin/node`)

/** The Node.js that release 3.19 installed, which has known security flaws. */
export const FLAWED_NODEJS = '26.10.0'

/** Returns npm's archive of that Node.js or of the pinned one. Below its top folder, it has the layout of the official archive. */
export function nodejsArchive(version: string): string {
  return join(PARTS_DIRECTORY, 'nodejs-archives', `node-linux-${process.arch}-${version}.tgz`)
}

/** The binary of {@link FLAWED_NODEJS}. The first releases cannot start a TypeScript service on a later one. */
export const EARLIER_NODE = join(PARTS_DIRECTORY, 'nodejs-archives/package/bin/node')

/** A dynamically linked Node.js, like the one in most distributions. */
export const LINKED_NODE = join(condaFolder('nodejs'), 'bin/node')

/** Directory of `mongod`, which Debian does not package. */
export const MONGODB = join(condaFolder('mongodb'), 'bin')

/** Prefix of the newest PostgreSQL. */
export const NEW_POSTGRES = condaFolder('postgresql')

/** Prefix of the oldest PostgreSQL that can be backed up continuously. A folder is named after its first package. */
export const OLD_POSTGRES = condaFolder('libpq')

/** Prefix of the newest PostgreSQL with PostGIS and pgvector. It works only when it is mounted at {@link POSTGIS_MOUNT}. */
export const POSTGIS = condaFolder('pgvector')
export const POSTGIS_MOUNT = '/usr/lib/postgresql/18'

/** Prefix of MySQL's server and clients. */
export const MYSQL = condaFolder('mysql-server')

/** Prefix of Valkey. */
export const VALKEY = condaFolder('valkey-server')

/** An etcd that is too old for a coordinator. */
export const OLD_ETCD = join(condaFolder('etcd'), 'bin/etcd')

/** The linter for GitHub Actions workflows. */
export const ACTIONLINT = join(condaFolder('actionlint'), 'bin/actionlint')

/** Directories of Debian's restic, which is the oldest that is supported, and of a current one. */
export const RESTIC = { oldest: join(PARTS_DIRECTORY, 'restic/usr/bin'), current: join(condaFolder('restic'), 'bin') }

/** A server that speaks S3. */
export const SEAWEEDFS = join(condaFolder('seaweedfs'), 'bin/weed')

const GARAGE_FOLDER = join(PARTS_DIRECTORY, `garage-${PINS.garage.version}`)

/** The server of buckets, in the version of their default image. */
export const GARAGE = join(GARAGE_FOLDER, 'bin/garage')

/** An earlier version, whose buckets the pinned one must open. */
export const OLD_GARAGE = join(condaFolder('garage'), 'bin/garage')

/** The libraries whose transactions a task can join: those of npm in `node_modules`, and Python's in `wheels`. */
export const SQL_CLIENTS = join(PARTS_DIRECTORY, 'sql-clients')

/** The AWS SDK for JavaScript in `node_modules`, and boto3 and django-storages in `python`. */
export const S3_CLIENTS = join(PARTS_DIRECTORY, 's3-clients')

/** ruff and mypy, and the packages that tests and benchmarks of Python services use. They are for /usr/bin/python3. */
export const PYTHON_TOOLS = join(PARTS_DIRECTORY, 'python-tools')

/** pandas and NumPy, for /usr/bin/python3. */
export const PANDAS = join(PARTS_DIRECTORY, 'pandas')

export const TRAEFIK = join(condaFolder('traefik'), 'bin/traefik')

/** Directory of `gitea`. */
export const GITEA = join(condaFolder('gitea'), 'bin')

/** Directories of `go` and `uv`. */
export const GO = join(condaFolder('go-nocgo'), 'bin')
export const UV = join(condaFolder('uv'), 'bin')

/** Directory of `git-lfs`. */
export const GIT_LFS = join(condaFolder('git-lfs'), 'bin')

/** Returns the copy of an example that has its application's code. */
export function fetchedApp(name: AppName): string {
  return join(PARTS_DIRECTORY, 'gallery', name)
}

/** Returns the folder with an example's packages, in `python`, `go` or `maven`. */
export function downloadedPackages(name: AppName): string {
  return join(fetchedApp(name), 'packages')
}

/** Returns the folder with a lock file and an npm cache for a built-in template, whose test reaches no registry. */
export function templatePackages(name: string): string {
  return join(PARTS_DIRECTORY, 'templates', name)
}

/** Returns the archive with the files of a stand-in for an official image. */
export function standInFile(name: StandIn): string {
  return join(PARTS_DIRECTORY, 'stand-ins', `${name}.tar.gz`)
}

/** Root of MariaDB's unpacked packages. */
export const MARIADB = join(PARTS_DIRECTORY, 'mariadb-server-core')

/** Root of HAProxy's unpacked packages. */
export const HAPROXY = join(PARTS_DIRECTORY, 'haproxy')

/** Root of the unpacked packages of Knot DNS and BIND. */
export const DNS_SERVERS = join(PARTS_DIRECTORY, 'knot')

/** The baseline of the gateway's benchmark. */
export const NATS_SERVER = join(PARTS_DIRECTORY, 'nats-server/usr/sbin/nats-server')
export const NATS_CLIENT = join(PARTS_DIRECTORY, 'node_modules/@nats-io/transport-node')

export const CADDY = join(PARTS_DIRECTORY, 'caddy/usr/bin/caddy')

/** The reference implementation of an image registry. */
export const REGISTRY = join(PARTS_DIRECTORY, 'docker-registry/usr/bin/docker-registry')

/** Root of AppArmor 4, the first version with rules for user namespaces, and of the libraries that it needs. */
export const APPARMOR = join(PARTS_DIRECTORY, 'trixie')

/** Directory of `mongodump` and `mongorestore`. */
export const MONGO_TOOLS = join(condaFolder('mongo-tools'), 'bin')

/** Directory of `bwrap`. Most tests run without it and rely on Node.js permissions and plain mounts instead. */
export const SANDBOX = join(PARTS_DIRECTORY, 'bubblewrap/usr/bin')
/** Root of the unpacked packages of OpenSSH's server and of sudo. */
export const SSH_SERVER = join(PARTS_DIRECTORY, 'openssh-server')
/** The disk, the kernel and the keys that build-server-image.sh makes. */
export const SERVER_IMAGE = join(PARTS_DIRECTORY, 'server-image')
/** The files of Debian's needrestart and its Perl modules. */
export const NEEDRESTART = join(PARTS_DIRECTORY, 'needrestart')

/** Returns the library that shifts a process's clock, if it is installed. */
export function fakeTimeLibrary(): string | undefined {
  return globSync('/usr/lib/*/faketime/libfaketimeMT.so.1')[0]
}

/** Root of the unpacked packages of Docker 20.10 and Podman. */
export const ENGINES = join(PARTS_DIRECTORY, 'docker.io')

/** Root of a current Docker with Buildx and Compose, and of the newer libraries that it needs. It lies over {@link ENGINES}. */
export const CURRENT_DOCKER = join(PARTS_DIRECTORY, 'sid')

/** @param name the package name, optionally with a version, such as `nodejs=26` */
function condaFolder(name: string): string {
  return join(PARTS_DIRECTORY, 'conda', name.replace(/[= ].*/, ''))
}

/** Returns the directories below {@link PARTS_DIRECTORY} in which a part is installed. */
export function foldersOf(part: Part): string[] {
  const { unpackedPackages = [], suite = unpackedPackages[0], condaPackage, app, builtIn } = part
  return [
    builtIn,
    suite && join(PARTS_DIRECTORY, suite),
    condaPackage && condaFolder(condaPackage),
    app && fetchedApp(app),
  ].filter((folder) => folder !== undefined)
}

export function hasCommand(command: string): boolean {
  const finder = process.platform === 'win32' ? 'where' : 'which'
  return spawnSync(finder, [command], { stdio: 'ignore' }).status === 0
}

function hasPackages(names: readonly string[]): boolean {
  return names.every((name) => {
    const { stdout } = spawnSync('dpkg-query', ['--show', '--showformat=${db:Status-Status}', name], {
      encoding: 'utf8',
    })
    return stdout === 'installed'
  })
}

/** Whether this user can boot containers with systemd, which needs a writable cgroup v2 hierarchy. */
function canBootMachines(): boolean {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return false
  if (!['systemd-nspawn', 'nsenter', 'timeout'].every(hasCommand) || !existsSync('/usr/lib/systemd/systemd'))
    return false
  return /^\S+ \S+ cgroup2 (\S+,)?rw/m.test(readFileSync('/proc/self/mounts', 'utf8'))
}

/** Whether this user can create network namespaces with routes and filters. Checks by creating one. */
function canMakeNamespaces(): boolean {
  if (process.platform !== 'linux' || !['ip', 'nft', 'sysctl'].every(hasCommand)) return false
  const name = `p2p-probe-${process.pid}`
  if (spawnSync('ip', ['netns', 'add', name], { stdio: 'ignore' }).status !== 0) return false
  spawnSync('ip', ['netns', 'delete', name], { stdio: 'ignore' })
  return true
}

export const PARTS: readonly Part[] = [
  {
    name: 'redis-server',
    usedBy: 'cache tests against a real Redis',
    isThere: () => hasCommand('redis-server'),
    debianPackages: ['redis-server'],
  },
  {
    name: 'nginx, mosquitto, gunicorn, postgres',
    usedBy: 'manifests of docs/guides/programs.md',
    isThere: () =>
      ['nginx', 'mosquitto', 'gunicorn'].every(hasCommand) && existsSync('/usr/lib/postgresql/15/bin/postgres'),
    debianPackages: ['nginx-light', 'mosquitto', 'gunicorn', 'python3-flask', 'postgresql-15'],
  },
  {
    name: 'django, psycopg2, tcpdump',
    usedBy: 'the Django project',
    isThere: () =>
      ['django-admin', 'tcpdump'].every(hasCommand) &&
      hasPackages(['python3-psycopg2', 'python3-dj-database-url', 'python3-pip']),
    debianPackages: ['python3-django', 'python3-psycopg2', 'python3-dj-database-url', 'python3-pip', 'tcpdump'],
  },
  { name: 'php', usedBy: 'PHP sites', isThere: () => hasCommand('php'), debianPackages: ['php-cli'] },
  {
    name: 'php-sqlite3',
    tier: 'listed',
    usedBy: 'a forgotten migration in PHP',
    isThere: () => hasPackages(['php-sqlite3']),
    debianPackages: ['php-sqlite3'],
  },
  {
    name: 'mongod',
    usedBy: 'the manifest of MongoDB in docs/guides/programs.md',
    isThere: () => existsSync(join(MONGODB, 'mongod')) || hasCommand('mongod'),
    debianPackages: [],
    condaPackage: 'mongodb',
  },
  {
    name: 'restic 0.14',
    usedBy: 'service backups',
    isThere: () => existsSync(join(RESTIC.oldest, 'restic')),
    debianPackages: [],
    unpackedPackages: ['restic'],
  },
  {
    name: 'current restic',
    usedBy: 'service backups with a current restic',
    isThere: () => existsSync(join(RESTIC.current, 'restic')),
    debianPackages: [],
    condaPackage: 'restic',
  },
  {
    name: 'postgresql 13',
    usedBy: 'continuous backups of the oldest PostgreSQL',
    isThere: () => existsSync(join(OLD_POSTGRES, 'bin/postgres')),
    debianPackages: [],
    condaPackage: 'libpq postgresql=13',
  },
  {
    name: 'postgresql 18',
    usedBy: 'major upgrades and physical backups of the newest PostgreSQL',
    isThere: () => existsSync(join(NEW_POSTGRES, 'bin/postgres')),
    debianPackages: [],
    condaPackage: 'postgresql=18',
  },
  {
    name: 'postgis, pgvector',
    tier: 'listed',
    usedBy: 'upgrades of an installed PostgreSQL, and backups with extensions',
    isThere: () => existsSync(join(POSTGIS, 'bin/postgres')),
    debianPackages: [],
    condaPackage: 'pgvector postgis postgresql=18',
    mountedAt: POSTGIS_MOUNT,
  },
  {
    name: 'mysql server',
    tier: 'listed',
    usedBy: 'backups of MySQL',
    isThere: () => existsSync(join(MYSQL, 'bin/mysqld')),
    debianPackages: [],
    condaPackage: 'mysql-server=9 mysql-client=9',
  },
  {
    name: 'valkey server',
    tier: 'listed',
    usedBy: 'backups of Valkey',
    isThere: () => existsSync(join(VALKEY, 'bin/valkey-server')),
    debianPackages: [],
    condaPackage: 'valkey-server',
  },
  ...['python3-mysqldb', 'python3-gridfs', 'python3-redis'].map(
    (name): Part => ({
      name,
      tier: 'listed',
      usedBy: `round trips of databases that ${name} fills`,
      isThere: () => hasPackages([name]),
      debianPackages: [name],
    }),
  ),
  {
    name: 'garage',
    tier: 'listed',
    usedBy: "buckets; building it takes Rust's cargo",
    isThere: () => existsSync(GARAGE),
    debianPackages: ['build-essential'],
    build: buildGarage,
    builtIn: GARAGE_FOLDER,
  },
  {
    name: 'old garage',
    tier: 'listed',
    usedBy: 'buckets that an earlier Garage has stored',
    isThere: () => existsSync(OLD_GARAGE),
    debianPackages: [],
    condaPackage: 'garage=2.2.0',
  },
  {
    name: 'seaweedfs',
    usedBy: 'service backups to S3',
    isThere: () => existsSync(SEAWEEDFS),
    debianPackages: [],
    condaPackage: 'seaweedfs',
  },
  {
    name: 'mariadb',
    usedBy: 'dumps of MariaDB',
    isThere: () => existsSync(join(MARIADB, 'usr/sbin/mariadbd')),
    debianPackages: [],
    // Installing them would start a server.
    unpackedPackages: [
      'mariadb-server-core mariadb-server mariadb-client mariadb-client-core libmariadb3',
      'libaio1 liburing2 libpmem1 libndctl6 libdaxctl1 libnuma1',
    ].flatMap((line) => line.split(' ')),
  },
  {
    name: 'haproxy',
    usedBy: 'gateways behind a TCP load balancer',
    isThere: () => existsSync(join(HAPROXY, 'usr/sbin/haproxy')) && hasCommand('ss'),
    debianPackages: ['iproute2'],
    // Installing it would start a server.
    unpackedPackages: ['haproxy', 'liblua5.3-0', 'libopentracing-c-wrapper0', 'libopentracing1'],
  },
  {
    name: 'patroni',
    tier: 'listed',
    usedBy: 'the benchmark of database copies',
    isThere: () => hasCommand('patroni'),
    debianPackages: ['patroni', 'python3-etcd'],
  },
  {
    name: 'nats',
    tier: 'listed',
    usedBy: 'the benchmark of calls',
    isThere: () => existsSync(NATS_SERVER) && existsSync(NATS_CLIENT),
    debianPackages: [],
    // Installing it would start a server.
    unpackedPackages: ['nats-server'],
    npmPackage: '@nats-io/transport-node@3.5.0',
  },
  {
    name: 'caddy',
    tier: 'listed',
    usedBy: "the gateway's benchmark",
    isThere: () => existsSync(CADDY),
    debianPackages: [],
    // Installing it would start a server.
    unpackedPackages: ['caddy'],
  },
  {
    name: 'traefik, wrk',
    tier: 'listed',
    usedBy: "the benchmark of a page's cost",
    isThere: () => existsSync(TRAEFIK) && hasCommand('wrk'),
    debianPackages: ['wrk'],
    condaPackage: 'traefik',
  },
  {
    name: 'mongodump',
    usedBy: 'dumps of MongoDB',
    isThere: () => existsSync(join(MONGO_TOOLS, 'mongodump')),
    debianPackages: [],
    condaPackage: 'mongo-tools',
  },
  {
    name: 'etcd, etcdctl',
    usedBy: 'several coordinators, and gRPC through a gateway',
    isThere: () => ['etcd', 'etcdctl', 'ps'].every(hasCommand),
    debianPackages: ['etcd-server', 'etcd-client', 'procps'],
  },
  {
    name: 'old etcd',
    tier: 'listed',
    usedBy: 'the refusal of an etcd that is too old',
    isThere: () => existsSync(OLD_ETCD),
    debianPackages: [],
    condaPackage: 'etcd=3.4.16',
  },
  {
    name: 'actionlint',
    tier: 'listed',
    usedBy: 'the workflow in docs/guides/ci.md',
    isThere: () => existsSync(ACTIONLINT),
    debianPackages: [],
    condaPackage: 'actionlint',
  },
  {
    name: 'libfaketime',
    usedBy: 'coordinators with a wrong clock or expired certificates',
    isThere: () => fakeTimeLibrary() !== undefined,
    debianPackages: ['libfaketime'],
  },
  {
    name: 'loop devices',
    usedBy: 'disks that stall or lose power',
    isThere: () =>
      ['mkfs.ext4', 'fsfreeze', 'perl'].every(hasCommand) &&
      process.getuid?.() === 0 &&
      spawnSync('losetup', ['--find']).status === 0,
    debianPackages: ['e2fsprogs', 'mount', 'util-linux'],
  },
  {
    name: 'openssl',
    tier: 'quick',
    usedBy: 'certificate checks by an independent implementation',
    isThere: () => hasCommand('openssl'),
    debianPackages: ['openssl'],
  },
  {
    name: 'shellcheck',
    tier: 'quick',
    usedBy: 'the check of shell scripts',
    isThere: () => hasCommand('shellcheck'),
    debianPackages: ['shellcheck'],
  },
  {
    name: 'python tools',
    tier: 'quick',
    usedBy: 'the checks and tests of Python services',
    isThere: () => existsSync(PYTHON_TOOLS) && hasPackages(['python3-pip']),
    debianPackages: ['python3-pip'],
    build: fetchPythonTools,
    builtIn: PYTHON_TOOLS,
  },
  {
    name: 'curl',
    usedBy: 'the curl examples in the docs',
    isThere: () => hasCommand('curl'),
    debianPackages: ['curl'],
  },
  {
    name: 'dig',
    usedBy: 'DNS answers read by an independent implementation',
    isThere: () => hasCommand('dig'),
    debianPackages: ['dnsutils'],
  },
  {
    name: 'chromium',
    usedBy: 'the API pages in a real browser',
    isThere: () => hasCommand('chromium'),
    debianPackages: ['chromium'],
  },
  {
    name: 'python3-jwt',
    tier: 'listed',
    usedBy: 'the example of docs/reference/authentication.md in Python',
    isThere: () => spawnSync('/usr/bin/python3', ['-c', 'import jwt, cryptography'], { stdio: 'ignore' }).status === 0,
    debianPackages: ['python3-jwt', 'python3-cryptography'],
  },
  {
    name: 'serf',
    usedBy: 'the comparison of failure detection',
    isThere: () => hasCommand('serf'),
    debianPackages: ['serf'],
  },
  {
    name: 'lego',
    tier: 'listed',
    usedBy: 'certificates by a stock ACME client',
    isThere: () => hasCommand('lego'),
    debianPackages: ['lego'],
  },
  {
    name: 'knot, bind',
    usedBy: 'DNS zones on real servers',
    isThere: () => existsSync(join(DNS_SERVERS, 'usr/sbin/named')) && hasCommand('nsupdate'),
    debianPackages: ['dnsutils'],
    unpackedPackages: [
      'knot',
      'libknot13',
      'libdnssec9',
      'libzscanner4',
      'liburcu8',
      'libxdp1',
      'libbpf1',
      'libelf1',
      'libcap-ng0',
      'bind9',
      'bind9-libs',
    ],
  },
  {
    name: 'pebble',
    usedBy: "certificates of Let's Encrypt's test server",
    isThere: () => hasCommand('pebble'),
    debianPackages: ['pebble'],
  },
  {
    name: 'dehydrated',
    tier: 'listed',
    usedBy: 'certificates by another stock ACME client',
    isThere: () => hasCommand('dehydrated'),
    debianPackages: ['dehydrated'],
  },
  {
    name: 'node 24',
    tier: 'listed',
    usedBy: 'services and stores on the oldest supported Node.js',
    isThere: () => existsSync(OLDEST_NODE),
    debianPackages: [],
    npmPackage: `node-linux-${process.arch}@24.0.0`,
  },
  {
    name: 'nodejs archives',
    tier: 'listed',
    usedBy: 'moving nodes to another Node.js, and running the first releases',
    isThere: () => [EARLIER_NODE, nodejsArchive(PINNED_NODE.version)].every(existsSync),
    debianPackages: [],
    build: fetchNodejsArchives,
  },
  {
    name: 'p-queue',
    tier: 'quick',
    usedBy: 'generated calls of several end users',
    isThere: () => existsSync(P_QUEUE),
    debianPackages: [],
    npmPackage: 'p-queue@9.3.5',
  },
  {
    name: 'dataloader',
    tier: 'quick',
    usedBy: 'generated calls of several end users',
    isThere: () => existsSync(DATALOADER),
    debianPackages: [],
    npmPackage: 'dataloader@2.2.3',
  },
  {
    name: 'express',
    usedBy: 'a new project from a git URL',
    isThere: () => existsSync(EXPRESS),
    debianPackages: [],
    npmPackage: 'express@5.1.0',
  },
  {
    name: 'knex',
    tier: 'listed',
    usedBy: 'generated changes of a project that migrates with Knex',
    isThere: () => existsSync(KNEX),
    debianPackages: [],
    npmPackage: 'knex@3.1.0',
  },
  {
    name: 'alembic',
    tier: 'listed',
    usedBy: 'generated changes of a project that migrates with Alembic',
    isThere: () => hasPackages(['python3-alembic', 'python3-psycopg2']),
    debianPackages: ['python3-alembic', 'python3-psycopg2'],
  },
  {
    name: 'active record',
    tier: 'listed',
    usedBy: "asking PostgreSQL whether Rails' migrations have changed anything",
    isThere: () => hasPackages(['ruby-activerecord', 'ruby-pg']),
    debianPackages: ['ruby-activerecord', 'ruby-pg'],
  },
  {
    name: 'linked node',
    usedBy: 'installing machines and services on a Node.js that needs shared libraries',
    isThere: () => existsSync(LINKED_NODE),
    debianPackages: [],
    condaPackage: 'nodejs=26',
  },
  {
    name: 'bubblewrap',
    usedBy: 'programs in a sandbox',
    isThere: () => existsSync(join(SANDBOX, 'bwrap')) || hasCommand('bwrap'),
    debianPackages: [],
    unpackedPackages: ['bubblewrap'],
  },
  {
    name: 'container engines',
    usedBy: 'containers',
    isThere: () => existsSync(join(ENGINES, 'usr/sbin/dockerd')) && canMakeNamespaces(),
    debianPackages: ['iproute2', 'nftables', 'procps', 'libdevmapper1.02.1', 'libatomic1', 'libsqlite3-0'],
    // Installing them would start the engines on their default sockets.
    unpackedPackages: [
      'docker.io containerd runc tini busybox-static libseccomp2',
      'podman conmon netavark aardvark-dns golang-github-containers-common libgpgme11 libassuan0 libsubid4 libglib2.0-0',
      'iptables libip4tc2 libip6tc2 libnfnetlink0 libnetfilter-conntrack3',
    ].flatMap((line) => line.split(' ')),
  },
  {
    name: 'current Docker',
    usedBy: 'containers and Compose files on Docker 28 or later',
    isThere: () => existsSync(join(CURRENT_DOCKER, 'usr/sbin/dockerd')),
    debianPackages: [],
    suite: 'sid',
    unpackedPackages: [
      'docker.io docker-cli docker-buildx docker-compose containerd runc tini-static',
      'libc6 libseccomp2 libsystemd0',
    ].flatMap((line) => line.split(' ')),
  },
  {
    name: 'docker-registry',
    usedBy: 'images from a registry',
    isThere: () => existsSync(REGISTRY),
    debianPackages: [],
    // Installing it would start a server.
    unpackedPackages: ['docker-registry'],
  },
  {
    name: 'apparmor_parser',
    tier: 'listed',
    usedBy: 'the syntax of the AppArmor profile',
    isThere: () => existsSync(join(APPARMOR, 'usr/sbin/apparmor_parser')),
    debianPackages: [],
    suite: 'trixie',
    unpackedPackages: ['apparmor', 'libc6'],
  },
  {
    name: 'tini',
    usedBy: 'the init process of the container',
    isThere: () => hasCommand('tini'),
    debianPackages: ['tini'],
  },
  {
    name: 'network namespaces',
    usedBy: 'clusters across several subnets',
    isThere: canMakeNamespaces,
    debianPackages: ['iproute2', 'nftables', 'procps'],
  },
  {
    name: 'delay line',
    usedBy: 'connections across a line with delay and packet loss',
    isThere: () => hasCommand('python3') && existsSync('/dev/net/tun'),
    debianPackages: ['python3'],
  },
  {
    name: 'systemd-nspawn',
    usedBy: 'running a node as a systemd service across reboots',
    isThere: canBootMachines,
    debianPackages: ['systemd-container', 'systemd', 'dbus', 'nftables'],
  },
  {
    name: 'sshd, sudo',
    usedBy: 'p2p setup',
    isThere: () => existsSync(join(SSH_SERVER, 'usr/sbin/sshd')) && hasCommand('ssh'),
    debianPackages: ['openssh-client'],
    // Installing them would start a server, and give users new rights.
    unpackedPackages: ['openssh-server', 'libwrap0', 'sudo'],
  },
  ...['gitea', 'git-lfs'].map(
    (name): Part => ({
      name: `${name} for repositories`,
      usedBy: 'deploys of pushes',
      isThere: () => existsSync(join(condaFolder(name), 'bin', name)),
      debianPackages: [],
      condaPackage: name,
    }),
  ),
  {
    name: 'needrestart',
    tier: 'listed',
    usedBy: 'upgrades of the Debian package',
    isThere: () => existsSync(join(NEEDRESTART, 'usr/sbin/needrestart')) && hasPackages(['perl']),
    debianPackages: ['perl'],
    // Installed, it would restart this machine's services after every apt run.
    unpackedPackages: [
      'needrestart',
      'libintl-perl',
      'libmodule-find-perl',
      'libproc-processtable-perl',
      'libsort-naturally-perl',
      'libterm-readkey-perl',
    ],
  },
  {
    name: 'server image',
    tier: 'listed',
    usedBy: 'p2p setup on a server with its own kernel',
    isThere: () => existsSync(join(SERVER_IMAGE, 'disk')) && existsSync('/dev/net/tun'),
    debianPackages: ['debootstrap', 'debian-archive-keyring', 'dpkg-dev', 'e2fsprogs', 'openssh-client'],
    build: buildServerImage,
  },
  {
    name: 'go',
    tier: 'listed',
    usedBy: 'builds of Go',
    isThere: () => existsSync(join(GO, 'go')),
    debianPackages: [],
    condaPackage: 'go-nocgo',
  },
  {
    name: 'maven',
    tier: 'listed',
    usedBy: 'builds of Java',
    isThere: () => hasPackages(['maven', 'unzip']) && hasCommand('javac'),
    debianPackages: ['maven', 'default-jdk-headless', 'unzip'],
  },
  {
    name: 's3 clients',
    tier: 'listed',
    usedBy: 'buckets',
    isThere: () => existsSync(S3_CLIENTS),
    debianPackages: ['python3-pip'],
    build: fetchS3Clients,
  },
  {
    name: 'pandas',
    tier: 'listed',
    usedBy: 'the values of Python services',
    isThere: () => existsSync(PANDAS),
    debianPackages: ['python3-pip'],
    build: () => fetchPythonPackages(PANDAS, ['pandas']),
  },
  {
    name: 'sql clients',
    tier: 'listed',
    usedBy: 'tasks in transactions',
    isThere: () => existsSync(SQL_CLIENTS),
    debianPackages: ['python3-pip'],
    build: fetchSqlClients,
  },
  {
    name: 'django wheels',
    tier: 'listed',
    usedBy: 'the Django project and the guides',
    isThere: () => existsSync(downloadedPackages('new-django')),
    debianPackages: [],
    requires: LANGUAGES.python.tools,
    app: 'new-django',
  },
  {
    name: 'composer, bundler',
    tier: 'listed',
    usedBy: 'builds with each package manager',
    isThere: () => hasPackages(['composer', 'ruby-bundler']),
    debianPackages: ['composer', 'ruby-bundler'],
  },
  {
    name: 'uv, pip',
    tier: 'listed',
    usedBy: 'builds with each package manager',
    isThere: () => existsSync(join(UV, 'uv')) && hasPackages(['python3-pip', 'python3-venv']),
    debianPackages: ['python3-pip', 'python3-venv'],
    condaPackage: 'uv',
  },
  ...STAND_INS.map(
    (name): Part => ({
      name: `${name} image`,
      tier: 'listed',
      usedBy: 'generated Dockerfiles and templates',
      isThere: () => existsSync(standInFile(name)),
      debianPackages: ['debootstrap', 'debian-archive-keyring'],
      build: () => buildStandIn(name),
    }),
  ),
  ...Object.entries(TEMPLATE_IMAGES)
    .filter(([, images]) => images.length === 0)
    .map(
      ([name]): Part => ({
        name: `${name} packages`,
        tier: 'listed',
        usedBy: `the template of ${name}`,
        isThere: () => existsSync(templatePackages(name)),
        debianPackages: [],
        build: () => fetchTemplatePackages(name),
      }),
    ),
  ...APPS.map(([name, { debianPackages = [], condaPackage, language }]): Part => {
    const hasScript = language !== undefined || existsSync(join(exampleOf(name), 'fetch.sh'))
    return {
      name,
      tier: 'listed',
      usedBy: `the example of ${name}`,
      isThere: () =>
        hasPackages(debianPackages) &&
        (condaPackage === undefined || existsSync(join(condaFolder(condaPackage), 'bin', name))) &&
        (!hasScript || existsSync(language ? downloadedPackages(name) : fetchedApp(name))),
      debianPackages,
      condaPackage,
      requires: language && LANGUAGES[language].tools,
      app: hasScript ? name : undefined,
    }
  }),
]

/**
 * Tries to install the parts that are missing, with npm, micromamba and, if this user is allowed to, the system package manager.
 * @returns those that are still unavailable
 */
export function installMissing(parts: readonly Part[]): Part[] {
  const required = PARTS.filter(({ name }) => parts.some(({ requires }) => requires === name))
  const missing = [...new Set([...required, ...parts])].filter((part) => !part.isThere())
  if (missing.length === 0) return []
  console.error(`Installing test dependencies: ${missing.map((part) => part.name).join(', ')}`)
  installPackages(missing)
  for (const part of missing) part.build?.()
  for (const app of new Set(missing.map((part) => part.app)))
    if (app !== undefined && process.platform === 'linux') fetchApp(app)
  return missing.filter((part) => !part.isThere())
}

/** The directory appears only when it is complete. */
function fetchApp(name: AppName): void {
  const partial = `${fetchedApp(name)}.partial`
  for (const path of [partial, fetchedApp(name)]) rmSync(path, { recursive: true, force: true })
  cpSync(exampleOf(name), partial, { recursive: true })
  // `npm run` passes on its own settings, such as the folder to install into.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([key]) => !/^npm_config_(local_)?prefix$/.test(key)),
  )
  env['PATH'] = [GO, UV, env['PATH']].join(delimiter)

  const script = new Map(APPS).get(name)?.language ? join(import.meta.dirname, 'download-packages.sh') : 'fetch.sh'
  const { status } = spawnSync('sh', [script], { cwd: partial, env, stdio: ['ignore', 'ignore', 'inherit'] })
  if (status === 0) renameSync(partial, fetchedApp(name))
}

function fetchTemplatePackages(name: string): void {
  const partial = `${templatePackages(name)}.partial`
  cpSync(resolve(import.meta.dirname, '../templates/apps', name, 'package.json'), join(partial, 'package.json'))
  const npm = 'npm --prefix . --no-audit --no-fund --ignore-scripts --loglevel=error'
  const script = `${npm} install --package-lock-only; ${npm} ci --cache npm-cache; rm -r node_modules package.json`
  const { status } = spawnSync('sh', ['-ec', script], { cwd: partial, stdio: ['ignore', 'ignore', 'inherit'] })
  if (status === 0) renameSync(partial, templatePackages(name))
}

function fetchNodejsArchives(): void {
  const cwd = dirname(nodejsArchive(FLAWED_NODEJS))
  mkdirSync(cwd, { recursive: true })
  const packages = [FLAWED_NODEJS, PINNED_NODE.version].map((version) => `node-linux-${process.arch}@${version}`)
  spawnSync('npm', ['pack', '--loglevel=error', ...packages], { cwd, stdio: ['ignore', 'ignore', 'inherit'] })
  spawnSync('tar', ['-xzf', nodejsArchive(FLAWED_NODEJS), 'package/bin/node'], { cwd, stdio: 'inherit' })
}

/** A new version of a checker has new rules, so those are pinned. */
function fetchPythonTools(): void {
  const packages = ['ruff==0.17.8', 'mypy==2.5.0', 'pydantic', 'fastapi', 'uvicorn', 'uvloop', 'httptools']
  fetchPythonPackages(PYTHON_TOOLS, packages)
}

function fetchPythonPackages(folder: string, packages: readonly string[]): void {
  const partial = `${folder}.partial`
  const args = ['-m', 'pip', 'install', '--quiet', '--upgrade', '--target', partial, ...packages]
  const { status } = spawnSync('/usr/bin/python3', args, { stdio: ['ignore', 'ignore', 'inherit'] })
  if (status === 0) renameSync(partial, folder)
}

function fetchS3Clients(): void {
  const partial = `${S3_CLIENTS}.partial`
  mkdirSync(partial, { recursive: true })
  const sdk = ['client-s3', 'lib-storage', 's3-request-presigner'].map((name) => `@aws-sdk/${name}`)
  const script = `npm install --prefix . --no-audit --no-fund --ignore-scripts --loglevel=error ${sdk.join(' ')}
    /usr/bin/python3 -m pip install --quiet --no-compile --target python boto3 django-storages`
  const { status } = spawnSync('sh', ['-ec', script], { cwd: partial, stdio: ['ignore', 'ignore', 'inherit'] })
  if (status === 0) renameSync(partial, S3_CLIENTS)
}

function fetchSqlClients(): void {
  const partial = `${SQL_CLIENTS}.partial`
  mkdirSync(partial, { recursive: true })
  const script = `npm install --prefix . --no-audit --no-fund --ignore-scripts --loglevel=error pg postgres knex drizzle-orm
    /usr/bin/python3 -m pip download --quiet --dest wheels 'psycopg[binary]' psycopg2-binary asyncpg 'sqlalchemy[asyncio]' django`
  const { status } = spawnSync('sh', ['-ec', script], { cwd: partial, stdio: ['ignore', 'ignore', 'inherit'] })
  if (status === 0) renameSync(partial, SQL_CLIENTS)
}

/** Cargo installs the program only when it is complete. A debug build would abort on overflows that the image's build ignores. */
function buildGarage(): void {
  if (process.platform !== 'linux') return
  const crate = `garage@${PINS.garage.version}`
  if (!hasCommand('cargo')) return console.error(`Cannot build ${crate} without cargo. Install a current Rust`)

  console.error(`Building ${crate}, which takes about half an hour on two cores`)
  const args = ['install', '--quiet', '--locked', '--root', GARAGE_FOLDER, crate]
  spawnSync('cargo', args, { stdio: ['ignore', 'ignore', 'inherit'] })
}

function installPackages(parts: readonly Part[]): void {
  const fromNpm = parts.flatMap(({ npmPackage }) => npmPackage ?? [])
  if (fromNpm.length > 0 && process.platform === 'linux') {
    const args = [
      'install',
      '--prefix',
      PARTS_DIRECTORY,
      '--prefer-offline',
      '--no-audit',
      '--no-fund',
      '--loglevel=error',
    ]
    spawnSync('npm', [...args, ...fromNpm], { stdio: ['ignore', 'ignore', 'inherit'] })
  }
  if (process.platform === 'linux' && hasCommand('micromamba')) {
    for (const { condaPackage: name, mountedAt } of parts) {
      if (name === undefined) continue
      const args = ['create', '--yes', '--quiet', '--prefix', condaFolder(name), '--channel', 'conda-forge']
      if (mountedAt !== undefined) args.push('--relocate-prefix', mountedAt)
      spawnSync('micromamba', [...args, ...name.split(' ')], { stdio: ['ignore', 'ignore', 'inherit'] })
    }
  }
  const packages = parts.flatMap((part) => part.debianPackages)
  const unpacked = parts.filter((part) => part.unpackedPackages)
  const mayInstall = process.platform === 'linux' && process.getuid?.() === 0 && hasCommand('apt-get')
  if (packages.length + unpacked.length === 0 || !mayInstall) return
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' }
  try {
    execFileSync('apt-get', ['update', '-qq'], { stdio: ['ignore', 'ignore', 'inherit'], env })
    for (const part of unpacked) unpack(part)
    if (packages.length === 0) return
    execFileSync('apt-get', ['install', '-y', '-qq', '--no-install-recommends', ...packages], {
      stdio: ['ignore', 'ignore', 'inherit'],
      env,
    })
  } catch {
    // The caller reports anything that is still missing.
  }
}

/** The directory appears only when it is complete. */
function unpack({ unpackedPackages: names = [], suite }: Part): void {
  const folder = join(PARTS_DIRECTORY, suite ?? (names[0] as string))
  const partial = `${folder}.partial`
  rmSync(partial, { recursive: true, force: true })
  mkdirSync(partial, { recursive: true })
  const lists = join(partial, 'apt')
  const options = suite === undefined ? [] : fetchSuite(suite, lists)
  const script = `apt-get download -qq "$@" && for each in *.deb; do dpkg-deb -x "$each" . && rm "$each" || exit; done`
  const args = ['-c', script, 'sh', '-o', 'APT::Sandbox::User=root', ...options, ...names]
  execFileSync('sh', args, { cwd: partial, stdio: ['ignore', 'ignore', 'inherit'] })
  for (const path of [lists, folder]) rmSync(path, { recursive: true, force: true })
  renameSync(partial, folder)
}

/**
 * Fetches the package lists of another suite from this machine's Debian mirror, and leaves the machine's own lists alone.
 * @returns the options with which apt uses them
 */
function fetchSuite(suite: string, directory: string): string[] {
  const mirror = debianMirror()
  const sources = join(directory, 'sources.list')
  mkdirSync(join(directory, 'lists/partial'), { recursive: true })
  writeFileSync(sources, `deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror} ${suite} main\n`)
  const options = [
    `Dir::Etc::SourceList=${sources}`,
    'Dir::Etc::SourceParts=-',
    `Dir::State::Lists=${directory}/lists`,
    `Dir::Cache=${directory}`,
    'Acquire::Languages=none',
    'APT::Sandbox::User=root',
  ].flatMap((option) => ['-o', option])
  execFileSync('apt-get', [...options, 'update', '-qq'], { stdio: ['ignore', 'ignore', 'inherit'] })
  return options
}

function debianMirror(): string {
  const query = ['indextargets', '--format', '$(REPO_URI)', 'Origin: Debian', 'Label: Debian']
  return execFileSync('apt-get', query, { encoding: 'utf8' }).split('\n')[0] as string
}

function buildServerImage(): void {
  if (process.arch !== 'x64' || process.getuid?.() !== 0 || !hasCommand('debootstrap')) return
  rmSync(SERVER_IMAGE, { recursive: true, force: true })
  mkdirSync(SERVER_IMAGE, { recursive: true })
  runImageScript('build-server-image.sh', SERVER_IMAGE)
}

function buildStandIn(name: StandIn): void {
  if (process.getuid?.() !== 0 || !hasCommand('debootstrap')) return
  const directory = dirname(standInFile(name))
  mkdirSync(directory, { recursive: true })
  for (const each of ['debian', name] as const)
    if (!existsSync(standInFile(each))) runImageScript('stand-ins/build.sh', directory, each)
}

function runImageScript(file: string, ...args: string[]): void {
  const script = ['sh', join(import.meta.dirname, file), ...args, debianMirror()]
  const { status, stdout, stderr } = spawnSync('unshare', ['--mount', '--pid', '--fork', '--mount-proc', ...script], {
    encoding: 'utf8',
  })
  if (status !== 0) console.error(stdout.slice(-2_000), stderr.slice(-2_000))
}
