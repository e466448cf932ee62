import { posix } from 'node:path'
import { has, names, text } from './project.ts'
import { settingOf } from './settings-files.ts'

/** Returns the path of the file that has Prisma's data source. */
function prismaSchema(folder: string): string | undefined {
  const named =
    settingOf(folder, 'package.json', 'prisma.schema') ??
    /\bschema: *["']([^"']+)/.exec(text(folder, 'prisma.config.ts'))?.[1]
  return [...(typeof named === 'string' ? [named] : []), 'prisma', 'prisma/schema', 'schema.prisma']
    .flatMap((path) => [path, ...names(folder, path).map((name) => posix.join(path, name))])
    .find((path) => path.endsWith('.prisma') && /^datasource /m.test(text(folder, path)))
}

export function prismaProvider(folder: string): string | undefined {
  return /^datasource[^}]*?^\s*provider\s*=\s*"(\w+)"/m.exec(text(folder, prismaSchema(folder) ?? ''))?.[1]
}

/** Without migrations, `db push` creates the tables. It fails if that would lose data. */
export function prismaMigration(folder: string): string | undefined {
  const schema = prismaSchema(folder)
  if ([posix.dirname(schema ?? 'prisma/schema.prisma'), 'prisma'].some((path) => has(folder, `${path}/migrations`)))
    return 'prisma migrate deploy'
  // Before version 7, it would also write the client into a read-only folder.
  const isOld = /"prisma": *"\D*[2-6]\./.test(text(folder, 'package.json'))
  return schema && `prisma db push${isOld ? ' --skip-generate' : ''}`
}
