/* Installs Wine and QEMU under the parts directory, and builds the command prefixes that use them. Needs root on Debian for x64. */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PINNED_NODE } from '../../../src/base/pinned-node.ts'
import { PARTS_DIRECTORY } from '../../../scripts/parts.ts'

function run(cwd: string, command: string, ...args: string[]): string {
  return execFileSync(command, args, { cwd, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] })
}

/** Fills a directory unless an earlier run has completed it. */
function cached(name: string, fill: (directory: string) => void): string {
  const directory = join(PARTS_DIRECTORY, name)
  const marker = `${directory}.complete`
  if (existsSync(marker)) return directory
  rmSync(directory, { recursive: true, force: true })
  mkdirSync(directory, { recursive: true })
  fill(directory)
  writeFileSync(marker, '')
  return directory
}

/** Installs npm packages for Windows. */
export function installForWindows(directory: string, ...packages: string[]): void {
  const flags = ['--os=win32', '--cpu=x64', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
  run('/', 'npm', 'install', '--prefix', directory, ...flags, ...packages)
}

/** Returns a directory with node.exe and npm.cmd, laid out as by the Node.js installer. */
function windowsNode(): string {
  const version = PINNED_NODE.otherVersions['win32-x64'] ?? PINNED_NODE.version
  return cached(`windows-node-${version}`, (directory) => {
    const name = PINNED_NODE.packages['win32-x64'] as string
    installForWindows(directory, '--force', `${name}@${version}`, 'npm@11')
    cpSync(join(directory, 'node_modules', name, 'bin/node.exe'), join(directory, 'node.exe'))
    writeFileSync(join(directory, 'npm.cmd'), '@"%~dp0node.exe" "%~dp0node_modules\\npm\\bin\\npm-cli.js" %*\r\n')
  })
}

/** Returns a Debian 13 file system with Wine 10. P2P_TEST_WINE_ROOT names an existing one. */
function wineRoot(): string {
  return (
    process.env['P2P_TEST_WINE_ROOT'] ??
    cached('wine', (directory) => {
      run('/', 'apt-get', 'install', '-y', '-qq', '--no-install-recommends', 'debootstrap')
      const mirrors = run('/', 'apt-get', 'indextargets', '--format', '$(REPO_URI)', 'Label: Debian')
      const [mirror = ''] = mirrors.split('\n')
      run('/', 'debootstrap', '--variant=minbase', '--include=wine,wine64', 'trixie', directory, mirror)
    })
  )
}

/** Node.js under Wine cannot write to a Linux pipe, so its output goes to a file. */
const ENTER_WINE = `
root=$1 node=$2 work=$3 log=$4; shift 4
mount --rbind /dev "$root/dev"
mount --rbind /sys "$root/sys"
mount -t proc proc "$root/proc"
mount -t tmpfs tmpfs "$root/tmp"
mount -t tmpfs tmpfs "$root/mnt"
mkdir "$root/mnt/node js" "$root/mnt/work"
mount --bind "$node" "$root/mnt/node js"
mount --bind "$work" "$root/mnt/work"
unset TMPDIR NODE_EXTRA_CA_CERTS NODE_COMPILE_CACHE
export HOME=/root WINEDEBUG=-all WINEDLLOVERRIDES=mscoree,mshtml= WINEPATH='Z:\\mnt\\node js'
chroot "$root" /usr/bin/env --chdir=/mnt/work wine '/mnt/node js/node.exe' "$@" </dev/null >"$log" 2>&1
`

/**
 * Returns the command that runs node.exe, from a path with a space. Killing the command with SIGKILL also kills all Wine processes.
 * @param work the working directory, and the only part of this machine's files that the program can see
 * @param log the file that receives the output
 */
export function windowsNodeCommand(work: string, log: string): [string, ...string[]] {
  const namespaces = ['--mount', '--pid', '--fork', '--kill-child']
  return ['unshare', ...namespaces, 'sh', '-ec', ENTER_WINE, 'sh', wineRoot(), windowsNode(), work, log]
}

/** binfmt_misc patterns for the first 20 bytes of a 64-bit ELF file: its magic number, and the machine type of arm64. */
const ELF_MAGIC = `\\x7fELF${'\\x00'.repeat(14)}\\xb7\\x00`
const ELF_MASK = `${'\\xff'.repeat(4)}${'\\x00'.repeat(14)}\\xff\\xff`

/** Returns a command prefix under which arm64 programs run. Needs Linux 6.7, where a user namespace can register interpreters. */
export function arm64Prefix(): [string, ...string[]] {
  const directory = cached('qemu', (into) => {
    const libraries = ['libc6', 'libgcc-s1', 'libstdc++6', 'libatomic1'].map((name) => `${name}-arm64-cross`)
    run(into, 'apt-get', 'download', '-qq', 'qemu-user-static', ...libraries)
    for (const file of readdirSync(into)) run(into, 'dpkg-deb', '--extract', file, '.')
    const qemu = '"$here/usr/bin/qemu-aarch64-static" -cpu cortex-a72 -L "$here/usr/aarch64-linux-gnu"'
    writeFileSync(join(into, 'emulate'), `#!/bin/sh\nhere=$(dirname "$0")\nexec ${qemu} "$@"\n`, { mode: 0o755 })
  })
  const rule = `:qemu-arm64:M::${ELF_MAGIC}:${ELF_MASK}:${directory}/emulate:`
  const table = '/proc/sys/fs/binfmt_misc'
  const enter = `mount -t binfmt_misc binfmt_misc ${table}; printf %s "$0" >${table}/register; exec "$@"`
  return ['unshare', '--map-root-user', '--mount', 'sh', '-ec', enter, rule]
}
