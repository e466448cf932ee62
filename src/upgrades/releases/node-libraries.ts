import { basename, dirname, isAbsolute, relative } from 'node:path'
import { runChild } from '../../platform/os/index.ts'

/** Shared libraries that this Node.js binary needs on another machine, excluding the C library, which every machine has. */
export interface NodeLibraries {
  /** Path of the dynamic loader. It is part of the C library and differs between glibc and musl. */
  loader: string | undefined
  /** Libraries that Node.js loads relative to its executable: maps each relative path to the local file. */
  beside: ReadonlyMap<string, string>
  /** Compiler runtime libraries, which nearly every machine has. */
  runtime: readonly string[]
  /** Names of libraries from this system's packages. Node.js cannot start on a machine that lacks them. */
  ofSystem: readonly string[]
}

/** Matches parts of the C library, whose versions cannot be mixed. */
const C_LIBRARY = /^(ld[-.]|lib(c|m|dl|rt|pthread|resolv|util|nss_\w+)[.-])/
const RUNTIME = /^lib(stdc\+\+|gcc_s|atomic)\.so/
/** Matches loaders in the standard locations. Nix and Homebrew link executables against their own loader. */
const COMMON_LOADER = /^\/lib(64)?\/ld-[\w.-]+$/

/**
 * Classifies the shared libraries loaded by Node.js.
 * @param node real path of the Node.js executable
 * @param loaded path at which the loader found each library
 */
export function sortLibraries(node: string, loaded: readonly string[]): NodeLibraries {
  const beside = new Map<string, string>()
  const runtime: string[] = []
  const ofSystem: string[] = []
  let loader: string | undefined
  for (const path of loaded) {
    const name = basename(path)
    // The kernel's vDSO has no path, and some loaders also list the executable.
    if (!isAbsolute(path) || !/\.so(\.|$)/.test(name)) continue
    if (C_LIBRARY.test(name)) {
      if (COMMON_LOADER.test(path)) loader = path
      else if (name.startsWith('ld')) ofSystem.push(name)
      continue
    }
    // The loader replaces `$ORIGIN` with the executable's directory and leaves the rest of the path unchanged.
    const place = path.startsWith(`${dirname(node)}/`) ? relative(dirname(node), path) : undefined
    if (place !== undefined && !place.startsWith('../../')) beside.set(place, path)
    else if (RUNTIME.test(name)) runtime.push(path)
    else ofSystem.push(name)
  }
  return { loader, beside, runtime, ofSystem }
}

const PRINT_LOADED = 'process.report.getReport().sharedObjects.join("\\n")'

/**
 * Lists the shared libraries that Node.js loads. The list comes from a diagnostic report, which is generated in a child process because
 * generating it pauses all threads.
 */
export async function nodeLibraries(): Promise<NodeLibraries> {
  const env = { ...process.env, NODE_OPTIONS: '' }
  const { stdout } = await runChild(process.execPath, ['--print', PRINT_LOADED], { env })
  return sortLibraries(process.execPath, stdout.trim().split('\n'))
}
