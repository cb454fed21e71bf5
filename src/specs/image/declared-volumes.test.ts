import { expect, test } from "vitest";
import { emptyImageConfig } from "./config.ts";
import { listDeclaredVolumes } from "./declared-volumes.ts";

test.each([
  ["/data", "/data", ["WORKDIR /data", "COPY entrypoint.sh /usr/local/bin/ # buildkit"], "none"],
  ["/var/www/html", "/var/www/html", ["COPY wp-config.php /usr/src/wordpress/ # buildkit"], "none"],
  ["/app/uploads", "/app", ["WORKDIR /app", "COPY . . # buildkit"], "none"],
  ["/site/", "/site", ["WORKDIR /site", "COPY . . # buildkit"], "code"],
  [
    "/usr/share/nginx/html",
    "",
    ["/bin/sh -c #(nop) COPY dir:1f in /usr/share/nginx/html "],
    "code",
  ],
  ["/etc/app", "", ['COPY ["app.conf", "/etc/app/"]'], "code"],
  ["/data", "/data", ["COPY seed.db /data/ # buildkit"], "seed"],
  ["/books", "", ["ADD books.tar /books # buildkit"], "seed"],
])(
  "VOLUME %s with the directory %j and the steps %j holds %s",
  (path, workingDir, steps, content) => {
    const config = { ...emptyImageConfig, workingDir, volumes: [path] };
    const history = steps.map((createdBy) => ({
      createdBy,
      createdAt: null,
      comment: "",
      emptyLayer: false,
    }));
    expect(listDeclaredVolumes({ config, history })).toEqual([{ path, content }]);
  },
);
