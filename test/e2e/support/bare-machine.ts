import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { TestMachine } from './namespaces.ts'
import type { Cleanup } from './node-process.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** A test machine with its own disk, which contains only a few commands and their libraries. */
export interface BareMachine {
  /** The local directory that holds its disk. */
  root: string
  /** Command prefix that runs a command on this machine as root. */
  prefix: string[]
}

/** A shell, curl and the commands found on even the smallest system. */
const COMMANDS =
  'sh curl tar gzip sha256sum uname id sed cut tr df mkdir rm rmdir mv cp ln ls chmod cat dirname readlink grep tail od getconf mount ldconfig env'

/** The parts of the C library that every system has, although no command here needs them. */
const C_LIBRARY = ['libm.so.6', 'libdl.so.2', 'libpthread.so.0', 'librt.so.1', 'libresolv.so.2', 'libnss_files.so.2']

/** Mounts are private to the command and disappear when it exits. */
const ENTER = `
root=$1; shift
mount --rbind /dev "$root/dev" && mount --rbind /proc "$root/proc" || exit
exec chroot "$root" /usr/bin/env -i PATH=/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin HOME=/root P2P_TEST_CRASH_FILE="$P2P_TEST_CRASH_FILE" "$@"`

/** Gives a test machine a disk without Node.js. Requires root on Linux. */
export function makeBareMachine(t: Cleanup, host: TestMachine): BareMachine {
  const root = temporaryDirectory(t, 'p2p-bare-')
  for (const folder of ['dev', 'proc', 'tmp', 'root', 'etc/ld.so.conf.d', 'var/lib', 'run']) {
    mkdirSync(join(root, folder), { recursive: true })
  }
  for (const folder of ['bin', 'sbin', 'lib', 'lib64']) {
    mkdirSync(join(root, 'usr', folder), { recursive: true })
    symlinkSync(`usr/${folder}`, join(root, folder))
  }
  const files = new Set<string>()
  for (const command of COMMANDS.split(' ')) {
    const path = execFileSync('sh', ['-c', `command -v ${command}`], {
      encoding: 'utf8',
      env: { PATH: '/usr/bin:/bin:/usr/sbin:/sbin' },
    }).trim()
    files.add(path)
    for (const library of librariesOf(path)) files.add(library)
  }
  const libc = [...files].find((file) => file.endsWith('/libc.so.6')) as string
  for (const part of C_LIBRARY) files.add(join(dirname(libc), part))
  for (const file of files) copyTo(root, file)
  writeFileSync(join(root, 'etc/ld.so.conf'), 'include /etc/ld.so.conf.d/*.conf\n')
  writeFileSync(join(root, 'etc/passwd'), 'root:x:0:0:root:/root:/bin/sh\n')
  return {
    root,
    prefix: [...host.prefix, 'unshare', '--mount', '--propagation', 'private', 'sh', '-c', ENTER, 'sh', root],
  }
}

/** Returns the absolute paths of an executable's shared libraries, including the loader. */
function librariesOf(program: string): string[] {
  try {
    const text = execFileSync('ldd', [program], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] })
    return [...text.matchAll(/(?:^|\s)(\/\S+)(?= \()/gm)].map((match) => match[1] as string)
  } catch {
    // A statically linked executable or a script.
    return []
  }
}

function copyTo(root: string, file: string): void {
  const target = join(root, file)
  if (existsSync(target)) return
  mkdirSync(dirname(target), { recursive: true })
  cpSync(realpathSync(file), target)
}
