export default {
  title: (name: string) => `Rebuild ${name}`,
  about: 'Replaces the boot disk with a new one from an image. The addresses and the other disks stay. The former disk goes to the trash.',
  image: 'Image',
  verb: 'Rebuild',
  done: 'Rebuilt.',
}
