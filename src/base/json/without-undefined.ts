/** Returns a shallow clone without the fields whose value is undefined. The other fields keep their order. */
export function withoutUndefined<Fields extends object>(fields: Fields): Fields {
  const defined = Object.entries(fields).filter(([, value]) => value !== undefined)
  return Object.fromEntries(defined) as Fields
}
