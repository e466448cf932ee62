import { execFileSync } from 'node:child_process'
import { hash, randomBytes } from 'node:crypto'
import { cpSync, existsSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { RESTIC, SANDBOX, SSH_SERVER } from '../../../scripts/parts.ts'
import { pinnedNpmDirectory } from '../../../src/upgrades/releases/own-npm.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { bootMachine, type Machine } from './machine.ts'
import { makeMachines, type TestMachine } from './namespaces.ts'
import { type Cleanup, eventually } from './node-process.ts'

/** An empty systemd machine with an SSH server. `root` may sign in, and so may `ann`, who has {@link PASSWORD} but no sudo rule yet. */
export interface Server extends Machine {
  name: string
  host: TestMachine
}

/** The options with which `p2p` runs on a computer that has the servers' host keys, and a key for them. */
export interface Laptop {
  cwd: string
  prefix: string[]
  env: Record<string, string>
  knownHosts: string
  host: TestMachine
}

/** The servers' only package source has these real programs, without their dependencies, which the servers have already. */
const PACKAGES = {
  bubblewrap: [join(SANDBOX, 'bwrap'), '/usr/bin/bwrap'].find(existsSync) as string,
  'etcd-server': '/usr/bin/etcd',
  restic: join(RESTIC.oldest, 'restic'),
}

export const PASSWORD = " it's $(exit 3) \\n"

const SSHD_UNIT =
  '[Service]\nExecStart=/usr/sbin/sshd -D\nRuntimeDirectory=sshd\nKillMode=process\n[Install]\nWantedBy=multi-user.target\n'

export function writeOn({ root }: Machine, path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true })
  writeFileSync(join(root, path), text)
}

/**
 * @param options.hasPackages whether bubblewrap, etcd and restic are installed already
 * @param options.hasFirewall whether root may change the server's nftables rules
 */
export async function bootServers(
  t: Cleanup,
  names: readonly string[],
  { hasPackages, hasFirewall = false }: { hasPackages: boolean; hasFirewall?: boolean },
): Promise<{ servers: Server[]; laptop: Laptop }> {
  const cwd = temporaryDirectory(t, 'p2p-laptop-')
  const [own, ...hosts] = makeMachines(t, names.length + 1) as [TestMachine, ...TestMachine[]]
  const knownHosts = join(cwd, 'known_hosts')
  const userKey = makeKey(join(cwd, 'key'))
  const repository = makeRepository(join(cwd, 'repository'))
  const servers = await Promise.all(
    hosts.map(async (host, index): Promise<Server> => {
      const name = names[index] as string
      const machine = await bootMachine(t, { host, hasDpkg: true, hasFirewall })
      cpSync(repository, join(machine.root, 'srv/repository'), { recursive: true })
      execFileSync('cp', ['-a', SSH_SERVER, join(machine.root, 'srv/ssh')])
      const files = {
        'etc/hostname': name,
        'etc/hosts': `127.0.0.1 localhost ${name}`,
        'etc/shadow': 'root:*:19000::::::',
        'etc/ssh/sshd_config': 'AuthorizedKeysFile /etc/ssh/authorized_keys',
        'etc/ssh/authorized_keys': userKey,
        'etc/sudoers': 'root ALL=(ALL) ALL\n@includedir /etc/sudoers.d',
        'etc/pam.d/sudo':
          'auth required pam_unix.so nodelay\naccount required pam_permit.so\nsession required pam_permit.so',
        'etc/apt/sources.list': 'deb [trusted=yes] file:/srv/repository ./',
        'etc/systemd/system/sshd.service': SSHD_UNIT,
      }
      for (const [path, text] of Object.entries(files)) writeOn(machine, path, `${text}\n`)
      const hostKey = makeKey(join(machine.root, 'etc/ssh/ssh_host_ed25519_key'))
      writeFileSync(knownHosts, `${host.address} ${hostKey}\n`, { flag: 'a' })
      const script = `hostname ${name}
        cp -a /srv/ssh/usr/. /usr
        mkdir -p /etc/sudoers.d /etc/apt/apt.conf.d /etc/apt/preferences.d /var/lib/apt/lists/partial /var/cache/apt/archives/partial /var/log/apt
        id sshd || useradd --system sshd
        useradd --create-home --password "$(openssl passwd -6 "$PASSWORD")" ann
        for name in bwrap etcd restic node npm npx; do rm -f /usr/bin/$name /usr/local/bin/$name; done
        ${hasPackages ? 'dpkg -i /srv/repository/*.deb' : ''}
        systemctl enable --now sshd`
      await machine.must(['sh', '-ec', script], { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', PASSWORD })
      await acceptsSsh(machine)
      return { ...machine, name, host }
    }),
  )
  // ssh finds its config file through the user database, not through HOME.
  writeFileSync(join(cwd, 'ssh_config'), `IdentityFile ${join(cwd, 'key')}\nUserKnownHostsFile ${knownHosts}\n`)
  mkdirSync(join(cwd, 'bin'))
  writeFileSync(join(cwd, 'bin/ssh'), `#!/bin/sh\nexec /usr/bin/ssh -F '${cwd}/ssh_config' "$@"\n`, { mode: 0o755 })
  const env = {
    PATH: `${join(cwd, 'bin')}:${process.env['PATH']}:${pinnedNpmDirectory()}`,
    TMPDIR: cwd,
    XDG_CONFIG_HOME: join(cwd, 'xdg'),
    XDG_CACHE_HOME: join(cwd, 'cache'),
    USER: 'ada',
  }
  return { servers, laptop: { cwd, prefix: own.prefix, env, knownHosts, host: own } }
}

/** Cuts a server's power without a sign to its peers. @returns a function that reconnects its network, for its next boot */
export async function cutPower(server: Server): Promise<() => void> {
  const { host } = server
  // The kernel survives, and would tell the peers that the connections have closed.
  const silence =
    'add table inet off; add chain inet off out { type filter hook output priority 0; policy drop; }; add rule inet off out oifname != eth0 accept'
  execFileSync('env', [...host.prefix, 'nft', silence])
  await server.powerOff()

  return () => void execFileSync('env', [...host.prefix, 'nft', 'delete table inet off'])
}

/** Cuts a server's power, and boots it without P2P Core and its data. It keeps its address, packages and host key. */
export async function reinstall(server: Server): Promise<void> {
  await server.powerOff()
  const patterns = ['{opt,etc,var/lib,var/backups}/p2p*', 'etc/systemd/system/{,*/}p2p*', 'var/log/journal']
  for (const path of globSync(patterns, { cwd: server.root }))
    rmSync(join(server.root, path), { recursive: true, force: true })
  writeOn(server, 'etc/machine-id', `${randomBytes(16).toString('hex')}\n`)
  await server.powerOn()
  await server.run(['sh', '-c', 'rm -f /usr/local/bin/p2p; userdel p2p'])
  await acceptsSsh(server)
}

async function acceptsSsh(machine: Machine): Promise<void> {
  await eventually(
    () => machine.must(['ss', '-Hltn']),
    (listeners) => listeners.includes(':22 '),
  )
}

/** @returns the public key */
function makeKey(file: string): string {
  execFileSync('ssh-keygen', ['-q', '-N', '', '-t', 'ed25519', '-f', file])
  return readFileSync(`${file}.pub`, 'utf8').trim()
}

function makeRepository(folder: string): string {
  mkdirSync(folder)
  const index = Object.entries(PACKAGES).map(([name, program]) => {
    const tree = `${folder}-${name}`
    const control = `Package: ${name}\nVersion: 1\nArchitecture: all\nMaintainer: Test <test@example.test>\nDescription: ${name}\n`
    cpSync(program, join(tree, 'usr/bin', basename(program)))
    mkdirSync(join(tree, 'DEBIAN'))
    writeFileSync(join(tree, 'DEBIAN/control'), control)
    const file = join(folder, `${name}.deb`)
    execFileSync('dpkg-deb', ['-Znone', '--build', tree, file])
    const bytes = readFileSync(file)
    return `${control}Filename: ./${name}.deb\nSize: ${bytes.length}\nSHA256: ${hash('sha256', bytes)}\n`
  })
  writeFileSync(join(folder, 'Packages'), index.join('\n'))
  return folder
}
