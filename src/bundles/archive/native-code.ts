import { platformOf } from '../../base/system/native-platform.ts'
import { firstPart, type PackedFile } from './packed-file.ts'

/** A package that contains platform-specific code. */
export interface NativePackage {
  name: string
  /** Supported operating systems and architectures, using Node.js names: `linux-x64`, `darwin-arm64`. */
  platforms: string[]
}

const PACKAGE = /^(?:.*\/)?node_modules\/((?:@[^/]+\/)?[^/]+)\//

/** Finds packages with native code and the platforms they support. */
export async function nativePackages(files: Iterable<PackedFile>): Promise<NativePackage[]> {
  const found = new Map<string, Set<string>>()
  for (const file of files) {
    const name = PACKAGE.exec(file.path)?.[1]
    if (name === undefined || !(file.path.endsWith('.node') || file.isExecutable)) continue
    const platform = platformOf(await firstPart(file))
    if (platform !== undefined) found.set(name, (found.get(name) ?? new Set()).add(platform))
  }
  return [...found].map(([name, platforms]) => ({ name, platforms: [...platforms].sort() }))
}
