import { cpSync, mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { APPARMOR_PROFILE, LAUNCHER_SCRIPT } from '../../src/machines/client/system-service/apparmor-profile.ts'
import { NEEDRESTART_OVERRIDE } from '../../src/machines/client/system-service/needrestart.ts'
import { SERVICE_USER } from '../../src/machines/client/system-service/systemd-unit.ts'
import { systemd } from '../../src/machines/client/system-service/systemd.ts'
import type { Processor } from './lay-out-program.ts'
import { FILE_TIME } from './make-archive.ts'
import { runTool } from './run-tool.ts'

/** Debian's architecture names. */
export const DEBIAN_NAMES: Record<Processor, string> = { x64: 'amd64', arm64: 'arm64' }

const SOURCES = join(import.meta.dirname, 'debian')
const CONFIGURATION = '/etc/p2p-core/node.yaml'
const NEEDRESTART = '/etc/needrestart/conf.d/p2p-core.conf'
const SCRIPTS = ['preinst', 'postinst', 'prerm', 'postrm']
const STATE = '/var/lib/p2p-core'
const PROGRAM = '/usr/lib/p2p-core'

export interface DebianPackageOptions {
  version: string
  processor: Processor
  description: string
}

/**
 * Builds a Debian package. Building for another architecture needs no special tools.
 * @param program the standalone layout, including `share`; it is moved into the package
 * @param root an empty directory
 */
export function makeDebianPackage(file: string, program: string, root: string, options: DebianPackageOptions): void {
  for (const folder of ['DEBIAN', 'usr/bin', 'usr/lib/systemd/system', 'etc/p2p-core', dirname(NEEDRESTART), STATE]) {
    mkdirSync(join(root, folder), { recursive: true })
  }
  renameSync(join(program, 'share'), join(root, 'usr/share'))
  renameSync(program, join(root, PROGRAM))
  symlinkSync('../lib/p2p-core/bin/p2p', join(root, 'usr/bin/p2p'))
  writeCopyright(root)
  // postinst copies it to /etc/apparmor.d where it is needed. AppArmor before version 4 would fail on it at every boot.
  writeFileSync(join(root, PROGRAM, 'apparmor-profile'), APPARMOR_PROFILE)
  writeFileSync(join(root, PROGRAM, 'apparmor-launcher'), LAUNCHER_SCRIPT)
  writeFileSync(join(root, 'usr/lib/systemd/system/p2p.service'), unit())
  cpSync(join(SOURCES, 'node.yaml'), join(root, CONFIGURATION))
  writeFileSync(join(root, NEEDRESTART), NEEDRESTART_OVERRIDE)
  writeFileSync(join(root, 'DEBIAN/conffiles'), `${CONFIGURATION}\n${NEEDRESTART}\n`)
  for (const script of SCRIPTS) cpSync(join(SOURCES, script), join(root, 'DEBIAN', script))
  runTool('chmod', ['-R', 'u=rwX,go=rX', '.'], root)
  runTool('chmod', ['755', ...SCRIPTS], join(root, 'DEBIAN'))
  writeFileSync(join(root, 'DEBIAN/control'), control(sizeOf(root), options), { mode: 0o644 })
  runTool('find', ['.', '-exec', 'touch', '--no-dereference', `--date=@${FILE_TIME}`, '{}', '+'], root)
  // xz makes it a third smaller and takes fifteen times as long.
  runTool('dpkg-deb', ['--root-owner-group', '-Zgzip', '--build', root, file], root, { SOURCE_DATE_EPOCH: FILE_TIME })
}

/** Returns the same unit as `p2p service install`, so that both create the same service. */
function unit(): string {
  return systemd.define({
    command: [`${PROGRAM}/lib/node`, `${PROGRAM}/lib/p2p-core/bin/p2p.cjs`],
    configurationFile: CONFIGURATION,
    user: SERVICE_USER,
    writablePaths: [`${STATE}/state`, STATE],
  })
}

function writeCopyright(root: string): void {
  const folder = join(root, 'usr/share/doc/p2p-core')
  mkdirSync(folder, { recursive: true })
  const [own, node] = ['LICENSE', 'LICENSE.node'].map((name) => readFileSync(join(root, PROGRAM, name), 'utf8'))
  writeFileSync(join(folder, 'copyright'), `${own}\n\nNode.js, in ${PROGRAM}/lib/node:\n\n${node}`)
}

/** Returns the size in KiB, as dpkg expects. */
function sizeOf(root: string): number {
  return Number.parseInt(runTool('du', ['-sk', '--apparent-size', '--exclude=DEBIAN', '.'], root), 10)
}

/** Returns the control file. The dependencies are the libraries that the Node.js binary links: glibc, libstdc++ and libatomic. */
function control(sizeKib: number, { version, processor, description }: DebianPackageOptions): string {
  return `Package: p2p-core
Version: ${version.replace('-', '~')}
Architecture: ${DEBIAN_NAMES[processor]}
Maintainer: P2P Core <p2p-core@localhost>
Installed-Size: ${sizeKib}
Depends: libc6 (>= 2.28), libstdc++6 (>= 5.1), libgcc-s1 | libgcc1, libatomic1, passwd
Recommends: bubblewrap, nftables, restic
Section: admin
Priority: optional
Description: ${description}
 A coordinator and its workers form a cluster. Nodes authenticate with certificates from the cluster's own CA, run
 services in sandboxes and discover each other through gossip. This package includes its own Node.js runtime.
`
}
