import { act } from '../../act/act.svelte'
import { health } from '../../frame/health.svelte'
import t from '../../texts/en/cluster'

export function activate(version: number): void {
  act({
    title: t.activate(version),
    about: t.activateAbout,
    verb: t.activate(version),
    done: t.activated(version),
    danger: true,
    lost: [t.activateLost],
    confirm: String(version),
    steps: [{ name: String(version), change: { method: 'POST', path: '/v1/cluster/activate', body: { version } } }],
    command: () => ['cluster', 'activate', '--to', String(version)],
    then: () => void health.ask(),
  })
}
