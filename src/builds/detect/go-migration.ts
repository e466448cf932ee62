import { join } from 'node:path'
import { goCode, isGoProgram } from './go-code.ts'
import { has, names } from './project.ts'

/** Finds how to run a program such as cmd/migrate, which every build compiles. */
export function goMigration(folder: string): { command: string } | { advice: string } | undefined {
  const name = has(folder, 'go.mod') && names(folder, 'cmd').find((each) => /^(db-?)?migrat(e|or|ions?)$/.test(each))
  if (!name) return undefined

  const files = goCode(join(folder, 'cmd', name)).filter(([path]) => !path.includes('/'))
  const source = files.map(([, content]) => content).join('\n')
  if (!isGoProgram(source)) return undefined

  const words = upArguments(source)
  if (words === undefined)
    return { advice: `Set "release" to bin/${name}, with the arguments that only apply new migrations` }
  return { command: [`bin/${name}`, ...words].join(' ') }
}

/** @returns undefined if they are unknown. A wrong guess could drop the tables at each deploy */
function upArguments(source: string): string[] | undefined {
  if (/\.Bool(Var)?\((&[\w.]+, )?"up"/.test(source)) return ['--up']

  const hasUp = /"up"|goose\.Run/.test(source)
  const flag = /\.String(?:Var)?\((?:&[\w.]+, )?"([\w-]+)",.*\bup\b/.exec(source)?.[1]
  if (hasUp && flag !== undefined) return [`--${flag}=up`]

  if (/\bos\.Args\b|\.Args?\(|\b(cobra|cli)\./.test(source)) return hasUp ? ['up'] : undefined
  return /\.(Down|Drop|Reset)\w*\(|DROP TABLE|\.String(Var)?\(.*"",/i.test(source) ? undefined : []
}
