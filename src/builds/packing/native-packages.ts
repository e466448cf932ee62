import { dirname } from 'node:path'
import { platformOf } from '../../base/system/native-platform.ts'
import { firstNames } from '../../base/text/first-names.ts'
import { readPackageJson } from './installed-packages.ts'
import { firstPart } from '../../bundles/archive/packed-file.ts'
import { type BuildFinding, importedPackages, type LocalBuild, runsNode } from './local-build.ts'

/** Packages that need their native code only to build an app, or that fall back to JavaScript. */
const WORKS_WITHOUT =
  /^(next|nuxt|astro|vite|rollup|rolldown|esbuild|webpack|typescript|prisma|sass(-embedded)?|lightningcss|tailwindcss|@(tailwindcss|swc|parcel|prisma|sveltejs|sentry|datadog|newrelic)\/.*|@(remix-run|react-router)\/dev|dd-trace|fsevents|bufferutil|utf-8-validate|ssh2|(msgpackr|cbor)-extract|secp256k1|keccak|bigint-buffer)$/
/** Matches the name of a package that holds another's binary for one platform, such as `@img/sharp-darwin-arm64`. */
const FOR_PLATFORM = /[/-](darwin|linux(musl)?|win32|windows)-/
const PACKAGE_JSON = /(?:^|\/)node_modules\/((?:@[^/]+\/)?[^/]+)\/package\.json$/
const PYTHON_EXTENSION = /\.(cpython-[\w-]+|abi3)\.so$|\.pyd$/

/** Finds native code that nodes cannot load. That is fatal only if the app imports it, has no fallback, and no node can load it. */
export async function nativeFindings(build: LocalBuild): Promise<BuildFinding[]> {
  const { files, native } = build
  const extension = files.find(({ path }) => PYTHON_EXTENSION.test(path))
  if (native.length === 0 && !extension) return []
  const packages = new Map(
    files.flatMap(({ path, absolute }) => {
      const name = PACKAGE_JSON.exec(path)?.[1]
      return name === undefined || absolute === undefined ? [] : [[name, readPackageJson(dirname(absolute))] as const]
    }),
  )
  const platformsOf = new Map<string, string[]>()
  for (const { name, platforms } of native) {
    const owner = FOR_PLATFORM.test(name)
      ? ([...packages].find(
          ([other, json]) => !FOR_PLATFORM.test(other) && json.optionalDependencies?.[name] !== undefined,
        )?.[0] ?? name)
      : name
    platformsOf.set(owner, [...new Set([...(platformsOf.get(owner) ?? []), ...platforms])])
  }
  const python = extension && platformOf(await firstPart(extension))
  if (extension && python !== undefined) platformsOf.set(extension.path, [python])

  const nodes = await build.nodes()
  const findings: BuildFinding[] = []
  let needed: Set<string> | undefined
  const isNeeded = async (name: string): Promise<boolean> => {
    if (WORKS_WITHOUT.test(name) || (build.manifest.exec && !runsNode(build))) return false
    if (!needed) {
      const { optionalDependencies = {} } = readPackageJson(build.folder)
      needed = new Set([...(await importedPackages(build))].filter((each) => !(each in optionalDependencies)))
      for (const each of needed) {
        const { dependencies = {}, optionalDependencies: optional = {} } = packages.get(each) ?? {}
        if (WORKS_WITHOUT.test(each)) continue
        for (const other of Object.keys(dependencies)) if (!(other in optional)) needed.add(other)
      }
    }
    return needed.has(name)
  }
  /** A package may only carry a helper program for one platform, as clipboardy does for Windows. */
  const mayBeHelper = (name: string): boolean =>
    native.some((each) => each.name === name) &&
    !files.some(({ path }) => path.includes(`node_modules/${name}/`) && path.endsWith('.node'))
  for (const [name, platforms] of platformsOf) {
    const code = `${name} has native code for ${platforms.join(', ')} only`
    const unfit = nodes.filter(
      ({ platform }) =>
        platform !== undefined && !platforms.some((each) => platform === each || platform.startsWith(`${each}-`)),
    )
    if (unfit.length === 0) continue

    const [{ platform = '' } = {}] = unfit
    const [os, cpu] = platform.split('-')
    const install =
      name === extension?.path
        ? `install its package for ${platform}`
        : `install it for that platform ("npm install --os=${os} --cpu=${cpu}" if it has prebuilt binaries)`
    findings.push({
      problem: `${code}, but ${firstNames(unfit.map(({ nodeId, platform: own }) => `${nodeId} is ${own}`))}`,
      fix: unfit.length < nodes.length ? 'use a label to place the service on matching nodes' : install,
      isFatal: unfit.length === nodes.length && !mayBeHelper(name) && (await isNeeded(name)),
      isUsual: mayBeHelper(name) || name === 'fsevents',
    })
  }
  return findings
}
