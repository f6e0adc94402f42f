# An image with the command "quorate". Build it in a folder with exactly one quorate-*.tgz. "npm ci && npm pack" creates that file in
# the repository:
#
#   docker build --file PATH/TO/deploy/Dockerfile --tag quorate:0.5.0 .
#
# This runs one member of a cluster. Its addresses are those of the host. The file from "quorate secret" is the same on all hosts,
# and user 1000 must be able to read it:
#
#   docker run --detach --restart always --network host --volume quorate:/data --volume /etc/quorate.secret:/etc/quorate.secret:ro \
#       quorate:0.5.0 node --id n1 --data /data --secret-file /etc/quorate.secret \
#       --peers n1=10.0.0.1:7000,n2=10.0.0.2:7000,n3=10.0.0.3:7000

FROM node:26-slim
COPY quorate-*.tgz /tmp/quorate.tgz
RUN npm install --global /tmp/quorate.tgz && install --directory --owner node /data
USER node
VOLUME /data
ENTRYPOINT ["quorate"]
