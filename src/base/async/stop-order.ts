/**
 * Orders services so that clients stop before what they need. The reverse is an order in which to start them. The services of a cycle do not
 * wait for each other, so waiting for a service's clients never deadlocks.
 * @param needs the names that each service needs; names that are not keys are ignored
 * @returns every service, in stop order, with the direct and indirect clients that must have exited before it stops
 */
export function stopOrder(needs: ReadonlyMap<string, readonly string[]>): Map<string, string[]> {
  const names = [...needs.keys()].sort()
  const reached = new Map(names.map((name) => [name, reachedFrom(name, needs)]))
  const clientsOf = (name: string): string[] =>
    names.filter((other) => reached.get(other)?.has(name) && !reached.get(name)?.has(other))
  // A service has all the clients of each of its clients, and that client as well, so it sorts after them.
  return new Map(names.map((name) => [name, clientsOf(name)] as const).sort((a, b) => a[1].length - b[1].length))
}

function reachedFrom(name: string, needs: ReadonlyMap<string, readonly string[]>): Set<string> {
  const reached = new Set([name])
  for (const each of reached) for (const next of needs.get(each) ?? []) reached.add(next)
  return reached
}
