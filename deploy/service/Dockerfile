# An image of a service with "embed". Build it in a folder with server.mjs and exactly one quorate-*.tgz. "npm ci && npm pack" creates
# that file in the repository:
#
#   docker build --tag shop:1.0.0 .

FROM node:26-slim
WORKDIR /app
COPY quorate-*.tgz quorate.tgz
RUN npm install ./quorate.tgz && install --directory --owner node /data
COPY server.mjs ./
# For commands in the container, for example: kubectl exec service/shop -- quorate members
ENV PATH=/app/node_modules/.bin:$PATH
ENV QUORATE_DATA=/data/shop
# Makes glibc return freed memory after a burst of large values.
ENV MALLOC_TRIM_THRESHOLD_=131072
USER node
# Node must be the first process, so that it gets SIGTERM. Do not put "npm start" or a shell in between.
CMD ["node", "server.mjs"]
