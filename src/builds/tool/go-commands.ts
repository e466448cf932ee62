import { basename, join, posix } from 'node:path'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { goModuleName } from '../detect/compiled-apps.ts'
import { isGoProgram } from '../detect/go-code.ts'
import { text } from '../detect/project.ts'
import { type AssetBuild, assetBuild } from '../generators/assets.ts'
import { goGenerators } from '../generators/go-generators.ts'
import { goSiblings } from '../workspaces/go-modules.ts'
import { pathFrom } from '../workspaces/repository.ts'
import { type BuildSourceFiles, pathsIn } from './source-files.ts'
import { locked, type Toolchain } from './toolchain.ts'

const TOOL_FOLDER = /(^|\/)(migrat\w+|seed(er|s)?|gen(erate)?|tools?|scripts?)$/
/** This driver compiles without cgo, but then cannot open a database. */
const CGO_DRIVER = /(mattn\/go-sqlite3|gorm\.io\/driver\/sqlite) v[^\s/]+(\s|$)/

/** Lists a module's programs: its server, which is named after it, and the others in `cmd`. */
export function goTargets({ folder, paths }: BuildSourceFiles, absolute: string): { name: string; from: string }[] {
  const name = goModuleName(absolute)
  if (name === undefined) return []
  const programs = paths
    .map((path) => posix.relative(folder, path))
    .filter((path) => /^((cmd\/)?\w[\w.-]*\/)?[^/]+\.go$/.test(path) && isGoProgram(text(absolute, path)))
    .map((path) => posix.dirname(path))
  const usual = [name, 'server', 'web', 'api', 'app'].flatMap((each) => [`cmd/${each}`, each])
  const candidates = programs.length === 1 ? programs : programs.filter((each) => !TOOL_FOLDER.test(each))
  const main =
    ['.', ...usual].find((each) => programs.includes(each)) ?? (candidates.length === 1 ? candidates[0] : undefined)
  // The other programs in cmd may be workers or migrations.
  const others = programs.filter((each) => each !== main && each.startsWith('cmd/') && basename(each) !== name)
  const server =
    main === undefined && others.length > 0 ? [] : [{ name, from: main && main !== '.' ? `./${main}` : '.' }]
  // A deployed service may start the only server by the name of its folder.
  if (main?.startsWith('cmd/') && programs.length > 1 && !usual.includes(main)) others.push(main)
  return [...server, ...others.map((each) => ({ name: basename(each), from: `./${each}` }))]
}

export const go: Toolchain = (source, absolute) => {
  if (goModuleName(absolute) === undefined) return undefined

  // Before Go 1.17, only go.sum lists the indirect dependencies.
  const mayNeedCgo = ['go.mod', 'go.sum'].some((file) => CGO_DRIVER.test(text(absolute, file)))
  const build = goTargets(source, absolute).map(({ name, from }) => {
    const cgo = mayNeedCgo ? cgoSetting(from) : '0'
    const line = `CGO_ENABLED=\${CGO_ENABLED:-${cgo}} go build -trimpath -o bin/${name} ${from}`
    return locked(line, source.folder, 'go.sum', 'go mod tidy')
  })

  const assets = assetBuild(source)
  return {
    notes: mayNeedCgo ? ['go-sqlite3 works only if the node that builds has gcc'] : [],
    install: [],
    build: [...assets.commands, ...generatorCommands(source, assets), ...build],
  }
}

/** Many modules list the driver without importing it. Their programs stay static, and so run on any node. */
function cgoSetting(program: string): string {
  const importsDriver = `go list -deps ${program} | grep -q mattn/go-sqlite3`
  return `$(command -v gcc >/dev/null && ${importsDriver} && echo 1 || echo 0)`
}

/** Returns the generators of the modules that a service uses, and then its own. */
export function generatorCommands(source: BuildSourceFiles, { outputs }: AssetBuild): BuildCommand[] {
  const own = join(source.root, source.folder)
  const others = new Set(goSiblings(own).filter((path) => path !== own))

  return [...others, own].flatMap((module) => {
    const folder = pathFrom(source.root, module).replace(/^\.$/, '')
    const paths = pathsIn({ ...source, folder })
    const lines = paths.includes('go.mod') ? goGenerators(module, paths, module === own ? outputs : []) : []
    return lines.map((line) => ({ line, folder }))
  })
}
