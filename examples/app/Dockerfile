FROM busybox:latest
ARG GREETING=hello
ENV GREETING=$GREETING
COPY greet /usr/bin/greet
ENTRYPOINT ["greet"]
