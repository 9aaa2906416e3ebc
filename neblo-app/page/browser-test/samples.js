// Makes files for the tests: drawn landscapes in place of photos, and a tone in place of a song.

/** Draws JPEGs in a browser's page. With `grain`, they are as long as real photos. */
export async function drawPhotos(page, count, width, height, grain = 0) {
  const draw = ([seed, width, height, grain]) => {
    let state = 7919 * (seed + 1);
    const random = () => (state = (state * 16_807) % 2_147_483_647) / 2_147_483_647;
    const canvas = Object.assign(document.createElement('canvas'), seed % 5 === 3 ? { width: height, height: width } : { width, height });
    const [pen, w, h] = [canvas.getContext('2d'), canvas.width, canvas.height];
    const [sky, glow, land] = [[210, 35, 150], [255, 15, 265], [200, 190, 110], [225, 340, 220], [195, 45, 25], [205, 200, 195]][seed % 6];
    const light = pen.createLinearGradient(0, 0, 0, 0.7 * h);
    light.addColorStop(0, `hsl(${sky} 55% ${30 + 35 * (random(), random())}%)`);
    light.addColorStop(1, `hsl(${glow} 85% 80%)`);
    pen.fillStyle = light;
    pen.fillRect(0, 0, w, h);
    Object.assign(pen, { fillStyle: '#fff8e6', shadowColor: '#fff3c4', shadowBlur: h / 10 });
    pen.arc(w * (0.2 + 0.6 * random()), h * (0.2 + 0.25 * random()), h * (0.03 + 0.05 * random()), 0, 7);
    pen.fill();
    pen.shadowBlur = 0;
    for (let ridge = 0; ridge < 5; ridge++) {
      const waves = [3, 7, 17, 41].map(speed => [speed * (0.6 + random()), 7 * random(), (0.22 * random()) / speed]);
      pen.beginPath();
      pen.moveTo(0, h);
      for (let x = 0; x <= 1.01; x += 0.005) pen.lineTo(x * w, h * (0.48 + 0.1 * ridge + waves.reduce((sum, [speed, shift, size]) => sum + size * Math.sin(speed * x + shift), 0)));
      pen.lineTo(w, h);
      pen.fillStyle = `hsl(${land} ${22 + 5 * ridge}% ${62 - 11 * ridge}%)`;
      pen.fill();
    }
    if (grain) {
      const pixels = pen.getImageData(0, 0, w, h);
      // Coarse spots outlast a thumbnail, as leaves and stones do.
      const spots = Array.from({ length: 65_536 }, () => (random() - 0.5) * 3 * grain);
      for (let at = 0; at < w * h; at++) {
        const change = (Math.random() - 0.5) * grain + spots[(((at / w) >> 4) * 257 + ((at % w) >> 4)) & 65_535];
        for (let colour = 0; colour < 3; colour++) pixels.data[4 * at + colour] += change;
      }
      pen.putImageData(pixels, 0, 0);
    }
    return canvas.toDataURL('image/jpeg', 0.9).split(',')[1];
  };
  const photos = [];
  for (let seed = 0; seed < count; seed++) photos.push(Buffer.from(await page.evaluate(draw, [seed, width, height, grain]), 'base64'));
  return photos;
}

/** Returns a WAV file of 44,100 samples a second, with two bytes each. */
export function makeSong(seconds) {
  const song = Buffer.alloc(44 + 88_200 * seconds);
  song.write('RIFF....WAVEfmt ');
  [[4, song.length - 8], [16, 16], [20, 0x1_0001], [24, 44_100], [28, 88_200], [32, 0x10_0002], [40, song.length - 44]].forEach(([at, value]) => song.writeUInt32LE(value, at));
  song.write('data', 36);
  for (let at = 44; at < song.length; at += 2) song.writeInt16LE(Math.round(500 * Math.sin(at / 32)), at);
  return song;
}

export const PDF = '%PDF-1.1\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n' +
  '3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 300 200]>>endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n';

/** Gives a JPEG an author, and the time when it was taken. */
export function addExif(photo, taken) {
  const entry = (tag, kind, count, value) => Buffer.from([tag >> 8, tag & 255, 0, kind, 0, 0, 0, count, 0, 0, 0, value]);
  const table = (...entries) => Buffer.concat([Buffer.from([0, entries.length]), ...entries, Buffer.alloc(4)]);
  const tables = [table(entry(0x13b, 2, 6, 56), entry(0x8769, 4, 1, 38)), table(entry(0x9003, 2, 20, 62))];
  const exif = Buffer.concat([Buffer.from('Exif\0\0MM\0*\0\0\0\x08'), ...tables, Buffer.from(`Agnes\0${taken}\0`)]);
  return Buffer.concat([photo.subarray(0, 2), Buffer.from([0xff, 0xe1, 0, exif.length + 2]), exif, photo.subarray(2)]);
}
